/** Tells a URL from a path, where a user may give either. */

/**
 * The scheme in lower case; undefined for a path. A tool that normalizes paths may have left only
 * one slash of a bucket's URL.
 */
export function schemeOf(location: string): string | undefined {
  return /^(?:[a-z][a-z\d+.-]*(?=:\/\/)|(?:s3|gs)(?=:\/))/i.exec(location)?.[0].toLowerCase();
}
