/** Property tests with a fixed seed. By itself, fast-check takes its seed from the clock. */
import fc from "fast-check";
import { testSeed } from "./seed.ts";

/** `fc.assert` with the seed of the tests. The caller awaits the result for an asynchronous property. */
export const assertProperty = (<Values>(
  property: fc.IRawProperty<Values>,
  parameters: fc.Parameters<Values> = {},
) => fc.assert(property, { seed: testSeed(), ...parameters })) as typeof fc.assert;
