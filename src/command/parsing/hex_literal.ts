/**
 * Converts text parameters that look like SQL hex literals to BLOBs. After trimming white space,
 * the text must be `x'<hex>'` or `X'<hex>'` with an even number of digits, possibly zero. Any other
 * text stays text.
 */

const APOSTROPHE = 0x27;

/** Returns the bytes of a hex literal, or undefined for ordinary text. */
export function blobFromText(text: string): Uint8Array | undefined {
  if (!maybeHexLiteral(text)) return undefined;
  const literal = text.trim();
  if (literal.length < 3 || literal.length % 2 === 0) return undefined;
  if (literal.charCodeAt(0) !== 0x78 && literal.charCodeAt(0) !== 0x58) return undefined;
  if (literal.charCodeAt(1) !== APOSTROPHE) return undefined;
  if (literal.charCodeAt(literal.length - 1) !== APOSTROPHE) return undefined;
  try {
    return Uint8Array.fromHex(literal.substring(2, literal.length - 1));
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** A cheap pre-check, run on every text: it starts with x and ends with ', or may need trimming. */
function maybeHexLiteral(text: string): boolean {
  const last = text.charCodeAt(text.length - 1);
  if (last !== APOSTROPHE && !isMaybeBlank(last)) return false;
  const first = text.charCodeAt(0);
  return first === 0x78 || first === 0x58 || isMaybeBlank(first);
}

function isMaybeBlank(code: number): boolean {
  return code <= 0x20 || code >= 0x80;
}
