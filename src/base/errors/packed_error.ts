/** Carries an error to another thread. A structured clone would lose its class and its fields. */
import { receivedError } from "./error_reasons.ts";
import { asError, type ErrorCode, FatalError, OperatingError } from "./errors.ts";

export type PackedError =
  | { readonly kind: "operating"; readonly message: string; readonly code: ErrorCode }
  | ({ readonly kind: "fatal" } & Pick<FatalError, "message" | "exitStatus" | "isStateDamaged">)
  | { readonly kind: "bug"; readonly message: string; readonly stack: string | undefined };

export function packError(thrown: unknown): PackedError {
  const error = asError(thrown);
  const { message, stack } = error;
  if (error instanceof OperatingError) return { kind: "operating", message, code: error.code };
  if (!(error instanceof FatalError)) return { kind: "bug", message, stack };
  const { exitStatus, isStateDamaged } = error;
  return { kind: "fatal", message, exitStatus, isStateDamaged };
}

export function unpackError(packed: PackedError): Error {
  switch (packed.kind) {
    case "operating":
      return receivedError(packed.code, packed.message);
    case "fatal":
      return new FatalError(packed.exitStatus, packed.message, packed);
    case "bug":
      return Object.assign(new Error(packed.message), { stack: packed.stack });
  }
}
