/** The seed of the randomized tests. It is fixed, so that every run tries the same cases. */

/** TEST_SEED selects other cases. */
export function testSeed(): number {
  const text = Deno.env.get("TEST_SEED") ?? "1";
  if (!/^\d{1,9}$/.test(text)) throw new Error(`TEST_SEED must be a whole number, not "${text}"`);
  return Number(text);
}
