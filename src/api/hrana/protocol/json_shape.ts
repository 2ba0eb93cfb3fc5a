/**
 * Checks, before parsing, that a large body has a shape that a libSQL client could send. The cost of
 * parsing depends on the number of values, not on the text's length: 16 MB of brackets take four
 * seconds and half a gigabyte.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { whileInSlices } from "../../../base/os/deno_time_slices.ts";
import {
  BRACE,
  BRACKET,
  COLON,
  COMMA,
  endOfString,
  PIECE_CHARACTERS,
  QUOTE,
} from "../../../base/os/deno_large_json.ts";

/** Shorter texts parse quickly, whatever they contain. */
const CHECKED_LENGTH_MIN = 256 * 1024;

/** Total values; enough for about 600,000 parameters. */
const VALUES_MAX = 2_000_000;
const DEPTH_MAX = 1_000;
/** Members per object. Real requests have fewer than ten. */
const MEMBERS_MAX = 100;
/**
 * Limits on distinct member names and on their length. Real requests use about thirty, and each new
 * name makes V8 create a hidden class.
 */
const NAMES_MAX = 1_000;
const NAME_LENGTH_MAX = 100;

/** Does not validate syntax: invalid JSON may pass. @throws {OperatingError} `too_large` */
export async function assertShape(text: string): Promise<void> {
  if (text.length < CHECKED_LENGTH_MIN) return;
  /** The member count so far of each enclosing object; -Infinity for an array. */
  const members: number[] = [];
  const names = new Set<string>();
  let values = 0;
  /** The bounds of the last string. If a colon follows, it is a member name. */
  let [from, to] = [0, 0];
  let at = 0;
  await whileInSlices(() => {
    for (const end = Math.min(at + PIECE_CHARACTERS, text.length); at < end; at++) {
      switch (text.charCodeAt(at)) {
        case QUOTE:
          from = at;
          at = endOfString(text, at);
          to = at;
          break;
        case COLON:
          if (to - from > NAME_LENGTH_MAX) {
            throw tooLarge(`${NAME_LENGTH_MAX} characters in a name`);
          }
          names.add(text.slice(from, to));
          if (names.size > NAMES_MAX) throw tooLarge(`${NAMES_MAX} distinct member names`);
          break;
        case COMMA: {
          values += 1;
          const count = (members.at(-1) ?? 0) + 1;
          members[members.length - 1] = count;
          if (count > MEMBERS_MAX) throw tooLarge(`${MEMBERS_MAX} members in an object`);
          break;
        }
        case BRACKET.open:
        case BRACE.open:
          values += 1;
          members.push(text.charCodeAt(at) === BRACE.open ? 0 : -Infinity);
          if (members.length > DEPTH_MAX) throw tooLarge(`${DEPTH_MAX} levels of nesting`);
          break;
        case BRACKET.close:
        case BRACE.close:
          members.pop();
          break;
      }
      if (values > VALUES_MAX) throw tooLarge(`${VALUES_MAX} values`);
    }
    return at < text.length;
  });
}

function tooLarge(what: string): OperatingError {
  return new OperatingError("too_large", `Request too large: over ${what}`);
}
