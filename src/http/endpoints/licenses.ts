/**
 * The text of GET /licenses: the licenses of Dust and its components. The full license texts are in
 * the packages themselves.
 */

/** One line per component. */
export const LICENSES_TEXT = `Dust: MIT License
Copyright (c) 2026 The Dust authors

Parts that Dust is distributed with:
Deno runtime: MIT License
V8: BSD 3-Clause License
SQLite: in the public domain
@grpc/grpc-js, OpenTelemetry for JavaScript: Apache License 2.0
@peculiar/x509, papaparse, ws: MIT License
asn1js, bcryptjs: BSD 3-Clause License
CodeMirror, Lezer, Preact, uPlot: MIT License
reflect-metadata: Apache License 2.0
`;
