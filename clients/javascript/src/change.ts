// CRDT updates.

export type ValueType = 'counter' | 'set' | 'register' | 'map';

type Verb = 'increment' | 'add' | 'remove' | 'set' | 'update' | 'drop';

/** A change has the verbs of one type. */
type Only<Verbs> = Verbs & { [Other in Exclude<Verb, keyof Verbs>]?: never };

/** A change of a counter, set, register or map. Removals come first. `set` with a whole number also assigns a counter. */
export type Change =
  | Only<{ increment: number }>
  | Only<{ add?: readonly string[]; remove?: readonly string[] }>
  | Only<{ set: unknown }>
  | Only<{ update?: { readonly [field: string]: FieldChange }; drop?: readonly string[] }>;

/** A change of a field of a map. Maps nest up to four deep. */
export type FieldChange = Change;
