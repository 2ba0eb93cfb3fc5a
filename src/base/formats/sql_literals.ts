/** SQL literals for the commands and the console. Dumps have a stricter form, in sql_literal.ts. */

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

export function quoteText(text: string): string {
  if (!text.includes("\0")) return `'${text.replaceAll("'", "''")}'`;
  // A NUL character would end the SQL text.
  return `CAST(${blobText(new TextEncoder().encode(text))} AS TEXT)`;
}

export function blobText(bytes: Uint8Array): string {
  return `x'${Array.from(bytes, (byte) => HEX[byte]).join("")}'`;
}

/** Always has a fraction or an exponent, so that it is not read as an integer. */
export function floatText(number: number): string {
  if (!Number.isFinite(number)) return number < 0 ? "-9e999" : "9e999";
  const text = Object.is(number, -0) ? "-0" : String(number);
  return /[.e]/.test(text) ? text : `${text}.0`;
}
