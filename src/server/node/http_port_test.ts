import { deepStrictEqual } from "node:assert/strict";
import { withoutSecrets } from "./http_port.ts";

Deno.test("withoutSecrets() redacts values that may contain a password or token, in every flag syntax", () => {
  const store = '{"address": "consul:8500",\n"token": "hush"}';
  const args = ["-cdc-config", "https://me:hush@a", `--disco-config=${store}`, "--auth=a", "data"];
  const shown = ["-cdc-config", "...", "--disco-config=...", "--auth=a", "data"];
  deepStrictEqual(withoutSecrets(args), shown);
});
