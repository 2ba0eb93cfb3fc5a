/** The expected failures of the shell and the other clients. */
import { schemeOf } from "../../base/formats/url_scheme.ts";

/** A request, a file operation or a line of input failed. The message is shown to the user. */
export class ClientError extends Error {
  override readonly name = "ClientError";
}

/** The node rejected the request with status 401. */
export class PermissionError extends ClientError {
  /** @see refusalIn */
  readonly reason: string | undefined;

  constructor(message: string, reason: string | undefined) {
    super(message);
    this.reason = reason;
  }
}

/** Runs a file operation. @throws {ClientError} with the file name and the OS error. */
export function withFile<Result>(file: string, use: () => Result): Result {
  try {
    return use();
  } catch (error) {
    throw fileError(file, error);
  }
}

/** Prefixes the error of a file operation with the file's name. */
export function fileError(file: string, error: unknown): unknown {
  if (!(error instanceof Error)) return error;
  const isUrl = error instanceof Deno.errors.NotFound && schemeOf(file) !== undefined;
  const reason = isUrl ? "it must be a local file, not a URL" : error.message;
  return new ClientError(`${file}: ${reason}`, { cause: error });
}

/** The user has pressed Ctrl-C. */
export class CanceledError extends ClientError {}
