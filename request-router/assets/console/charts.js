// Charts over time. Their legend has the latest values in text, or those under the pointer.

import { clusterNow } from './api.js';
import { h, put, swatch } from './dom.js';

// A chart begins with a minute, and grows to a quarter of an hour.
const SPAN_MIN_MS = 60_000;
const SPAN_MAX_MS = 900_000;

// Distances between the marks of the time axis, of which the first that gives few enough is taken.
const TICKS_MS = [15_000, 30_000, 60_000, 120_000, 300_000];
const TICKS_MAX = 5;

// Points further apart than this are not joined: polling was paused or failed.
export const GAP_MS = 15_000;

// What was seen since the page was opened. `values` is a Map by series.
export class Trail {
  points = [];

  add(at, values) {
    if (this.points.at(-1)?.at === at) return;
    this.points.push({ at, values });
    while (at - this.points[0].at > SPAN_MAX_MS) this.points.shift();
  }
}

// One time axis for charts that stand above each other.
export function periodOf(trails) {
  const times = trails.flatMap(({ points }) => (points.length > 0 ? [points[0].at, points.at(-1).at] : []));
  const latest = Math.max(...times);
  const end = clusterNow() - latest < GAP_MS ? latest : clusterNow();
  return { end, span: Math.min(SPAN_MAX_MS, Math.max(SPAN_MIN_MS, end - Math.min(...times))) };
}

// A round number at or above `value`, for the top of a scale.
function top(value) {
  if (!(value > 0)) return 1;
  const power = 10 ** Math.floor(Math.log10(value));
  return [1, 2, 3, 4, 6, 8, 10].map((step) => step * power).find((step) => step >= value);
}

const clock = (at, seconds = true) => new Date(at).toLocaleTimeString('en-GB', { timeStyle: seconds ? 'medium' : 'short' });

// The stretches of `{at, low, high}` without a gap, for each series.
function stretches(points, series, stacked) {
  const below = points.map(() => 0);
  return series.map(({ of }) => {
    const all = [];
    let last = null;
    points.forEach(({ at, values }, index) => {
      const value = of(values) ?? (stacked ? 0 : null);
      if (value !== null) {
        if (last === null || at - last > GAP_MS) all.push([]);
        all.at(-1).push({ at, low: below[index], high: below[index] + value });
        if (stacked) below[index] += value;
      }
      last = value === null ? null : at;
    });
    return all;
  });
}

export class Chart {
  // Where the pointer is, from 0 to 1, or null.
  #pointer = null;
  #series = [];
  #period = null;

  // `stacked`: the series are parts of a sum. `empty`: said while there is nothing to draw.
  constructor(trail, { title, format, stacked = false, empty }) {
    Object.assign(this, { trail, title, format, stacked, empty });
    const point = (event) => {
      const box = this.element.querySelector('.plot').getBoundingClientRect();
      const share = (event.clientX - box.left) / box.width;
      this.#pointer = event.type === 'pointermove' && share >= 0 && share <= 1 ? share : null;
      this.draw(this.#series, this.#period);
    };
    this.element = h('figure.chart', { onpointermove: point, onpointerleave: point });
  }

  // `series`: {name, color, of(values)}; `of` gives undefined where there is no value.
  draw(series, period) {
    this.#series = series;
    this.#period = period;
    const { end, span } = period;
    const { points } = this.trail;
    const x = (at) => 100 * (1 - (end - at) / span);
    const drawn = stretches(points, series, this.stacked);
    const ceiling = top(drawn.flat(2).reduce((most, { high }) => Math.max(most, high), 0));
    const y = (value) => 100 * (1 - value / ceiling);
    const wanted = end - span * (1 - (this.#pointer ?? 1));
    const nearest = points.reduce((one, other) => (Math.abs(other.at - wanted) < Math.abs(one.at - wanted) ? other : one), points[0]);
    const chosen = nearest && Math.abs(nearest.at - wanted) < GAP_MS ? nearest : null;
    const pointed = this.#pointer !== null && chosen;
    const step = TICKS_MS.find((ms) => span / ms <= TICKS_MAX);
    const ticks = Array.from({ length: TICKS_MAX + 1 }, (_, index) => (Math.floor(end / step) - index) * step).filter((at) => x(at) > 4 && x(at) < 96).reverse();
    put(this.element,
      this.#caption(chosen, pointed),
      h('div.plot', {},
        h('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none', role: 'img', 'aria-label': `${this.title} from ${clock(end - span)} to ${clock(end)}` },
          [0, 50, 100].map((level) => h('line.axis', { x1: 0, x2: 100, y1: level, y2: level })),
          h('g', {}, ticks.map((at) => h('line.axis.faint', { x1: x(at), x2: x(at), y1: 0, y2: 100 }))),
          h('g', {}, series.map(({ color }, index) => this.#paths(drawn[index], color, x, y))),
          pointed && h('line.pointer', { x1: x(chosen.at), x2: x(chosen.at), y1: 0, y2: 100 })),
        h('div.levels', { 'aria-hidden': 'true' }, [1, 0.5, 0].map((share) => h('span', { style: { top: `${100 * (1 - share)}%` } }, share ? this.format(ceiling * share) : '0'))),
        h('div.times', { 'aria-hidden': 'true' }, ticks.map((at) => h('span', { style: { left: `${x(at).toFixed(2)}%` } }, clock(at, step < 60_000)))),
        drawn.flat().length === 0 && h('p.quiet.small', {}, this.empty)));
  }

  #caption(chosen, pointed) {
    const values = this.#series.map(({ of }) => (chosen ? of(chosen.values) : undefined));
    const sum = values.reduce((total, value) => total + (value ?? 0), 0);
    return h('figcaption', {},
      h('h3', {}, this.title, this.stacked && chosen && h('b', {}, this.format(sum)), pointed && h('span', {}, ` at ${clock(chosen.at)}`)),
      h('ul', {}, this.#series.length > 1 && this.#series.map(({ name, color }, index) => h('li', {}, swatch(color), name, ' ', h('b', {}, this.format(values[index]))))));
  }

  #paths(all, color, x, y) {
    const along = (stretch, edge) => stretch.map((point) => `${x(point.at).toFixed(2)} ${y(point[edge]).toFixed(2)}`).join('L');
    return [
      this.stacked && h('path.area', { style: { fill: color }, d: all.map((stretch) => `M${along(stretch, 'high')}L${along(stretch.toReversed(), 'low')}Z`).join('') }),
      h('path.line', { style: { stroke: color }, d: all.map((stretch) => `M${along(stretch, 'high')}h0`).join('') }),
    ];
  }
}
