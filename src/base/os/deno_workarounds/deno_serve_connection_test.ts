/** The check for the internals of Deno that the HTTP server uses. */
import { match, strictEqual } from "node:assert";
import { missingInternals } from "./deno_serve_connection.ts";

Deno.test("A Deno without an internal function is refused, with a version that works", () => {
  strictEqual(missingInternals(), undefined);
  match(
    String(missingInternals({})),
    /lacks the internal function serveHttpOnConnection.*2\.9\.11/,
  );
});
