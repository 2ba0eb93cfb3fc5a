/**
 * The value type of the sections of /status and /debug/vars.
 */

/** Numbers are finite, and integers above 2^53 are bigints. Keys are sorted on output. */
export type FactTree =
  | null
  | boolean
  | number
  | bigint
  | string
  | readonly FactTree[]
  | { readonly [key: string]: FactTree };
