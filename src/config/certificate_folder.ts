/**
 * The folder of one node's TLS files, which `dust cert` writes and `--cert-dir` names. The flag is
 * shorthand for the flags of the single files.
 */
import type { FlagValues } from "./flag_parser.ts";
import type { SERVE_FLAGS } from "./serve_flags.ts";

type Values = FlagValues<typeof SERVE_FLAGS>;

/** The names of the files in the folder. */
export const CERTIFICATE_FILES = {
  ca: "ca.pem",
  certificate: "node.pem",
  key: "node-key.pem",
} as const;

/**
 * Fills in the flags that `--cert-dir` stands for. A flag in `given` keeps its value, and so does
 * the other half of its pair: `--http-cert=` turns HTTPS off.
 */
export function expandCertificateFolder(values: Values, given: ReadonlySet<string>): Values {
  if (values["cert-dir"] === "") return values;
  const folder = values["cert-dir"].replace(/(?<=.)\/+$/, "");
  const certificate = `${folder}/${CERTIFICATE_FILES.certificate}`;
  const key = `${folder}/${CERTIFICATE_FILES.key}`;
  const defaults: readonly Partial<Values>[] = [
    { "http-cert": certificate, "http-key": key },
    { "node-cert": certificate, "node-key": key },
    { "node-ca-cert": `${folder}/${CERTIFICATE_FILES.ca}` },
    { "node-verify-client": true },
  ];
  return defaults
    .filter((flags) => !Object.keys(flags).some((name) => given.has(name)))
    .reduce<Values>((all, flags) => ({ ...all, ...flags }), { ...values, "cert-dir": folder });
}

/** Whether `path` is the certificate that `--cert-dir` supplies. */
export function isFromCertificateFolder(
  path: string | undefined,
  { certificateFolder }: { readonly certificateFolder: string | undefined },
): boolean {
  return certificateFolder !== undefined &&
    path === `${certificateFolder}/${CERTIFICATE_FILES.certificate}`;
}
