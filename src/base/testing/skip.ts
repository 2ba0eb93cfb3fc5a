/** The one way to skip a test, so that the runner can print the reason of every skip. */

/** The name and options of a test or step that is skipped if there is a reason. */
export function testUnless(
  skipReason: string | undefined,
  name: string,
): { readonly name: string; readonly ignore: boolean } {
  const ignore = skipReason !== undefined;
  return { name: ignore ? `${name} (skipped: ${skipReason})` : name, ignore };
}
