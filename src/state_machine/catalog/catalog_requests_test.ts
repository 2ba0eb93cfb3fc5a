import { strictEqual } from "node:assert/strict";
import { KEY_AGE_MS_MAX } from "../shared/determinism/replicated_limits.ts";
import { CATALOG_IDS_MAX, CATALOG_KEYS_MAX, CatalogRequests } from "./catalog_requests.ts";

const NOW = { index: 1e6, timeMs: 0 };

function filled(count: number, rest: { hash: string } | { afterIndex: number }): CatalogRequests {
  const requests = new CatalogRequests();
  for (let index = 1; index <= count; index++) {
    requests.remember({ id: `${index}`, ...rest }, { index, timeMs: 0 }, `[${index}]`);
  }
  return new CatalogRequests(JSON.parse(JSON.stringify(requests.capture())));
}

Deno.test("CatalogRequests refuses a request whose id it may have forgotten (X1)", () => {
  const requests = filled(CATALOG_IDS_MAX + 1, { afterIndex: 0 });
  strictEqual(Object(requests.find({ id: "1", afterIndex: 0 }, NOW)).code, "overloaded");
  strictEqual(requests.find({ id: "2", afterIndex: 0 }, NOW), "[2]");
  strictEqual(requests.find({ id: "new", afterIndex: 1 }, NOW), undefined);
});

Deno.test("CatalogRequests refuses new keys while it is full, until the old ones expire (X2)", () => {
  const [requests, key] = [filled(CATALOG_KEYS_MAX, { hash: "" }), { id: "new", hash: "" }];
  const [before, after] = [
    { ...NOW, timeMs: KEY_AGE_MS_MAX - 1 },
    { ...NOW, timeMs: KEY_AGE_MS_MAX },
  ];
  strictEqual(Object(requests.find(key, before)).code, "keys_full");
  strictEqual(requests.find({ ...key, id: "1" }, before), "[1]");
  strictEqual(requests.find(key, after), undefined);
  requests.remember(key, after, "[]");
  strictEqual(requests.capture()?.stored.length, 1);
});
