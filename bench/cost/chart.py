"""The chart of docs/performance.md: CPU time of a request, one bar for each system."""

from xml.sax.saxutils import escape

ROWS = ("get", "put, overwrite", "put, new key", "save of a session")
COLOURS = ("#0e7c86", "#8c959f", "#c4cbd2", "#57606a", "#d9a441")
WIDTH, LEFT, BAR_MAX, LINE, MARGIN = 720, 150, 390, 22, 16
TITLE = "CPU time of all servers for one request; shorter is better"


def draw(tables: dict[str, dict[str, dict[str, float]]]) -> str:
    """An SVG of the tables of `cost.py`, with those of the `ROWS` that were measured."""
    rows = {row: {system: loads[row]["cpu_us"] for system, loads in tables.items() if row in loads} for row in ROWS}
    longest = max((cpu_us for bars in rows.values() for cpu_us in bars.values()), default=1)
    y = MARGIN + 2 * LINE
    shapes = [f'<text x="{MARGIN}" y="{MARGIN + 14}" font-weight="bold">{TITLE}</text>']
    for row, bars in rows.items():
        if not bars:
            continue
        shapes.append(f'<text x="{MARGIN}" y="{y + 14}">{row}</text>')
        for place, (system, cpu_us) in enumerate(bars.items()):
            width = round(BAR_MAX * cpu_us / longest)
            shapes.append(f'<rect x="{LEFT}" y="{y}" width="{width}" height="{LINE - 4}" fill="{COLOURS[place % len(COLOURS)]}"/>')
            shapes.append(f'<text x="{LEFT + width + 8}" y="{y + 14}">{escape(system)}, {cpu_us:,.0f} µs</text>')
            y += LINE
        y += MARGIN
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y}" viewBox="0 0 {WIDTH} {y}" font-family="sans-serif" font-size="14">'
    # A background of its own keeps it readable on a dark page.
    return "\n".join([head, f"<title>{TITLE}</title>", '<rect width="100%" height="100%" fill="#fff"/>', *shapes, "</svg>\n"])
