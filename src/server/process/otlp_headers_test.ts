import { deepStrictEqual } from "node:assert/strict";
import { otlpHeaders } from "./otlp_headers.ts";

Deno.test("otlpHeaders() decodes values, and keeps their equals and plus signs", () => {
  const text = " Authorization = Basic%20a+b== ,x-list=1%2C2,,empty=";
  deepStrictEqual(otlpHeaders({ OTEL_EXPORTER_OTLP_HEADERS: text }), {
    headers: { authorization: "Basic a+b==", "x-list": "1,2", empty: "" },
    invalid: [],
  });
  deepStrictEqual(otlpHeaders({}), { headers: {}, invalid: [] });
});

Deno.test("otlpHeaders() prefers the variable for metrics, unless it is empty", () => {
  const headersWith = (metrics: string): unknown =>
    otlpHeaders({ OTEL_EXPORTER_OTLP_HEADERS: "a=1", OTEL_EXPORTER_OTLP_METRICS_HEADERS: metrics })
      .headers;
  deepStrictEqual([headersWith("b=2"), headersWith("")], [{ b: "2" }, { a: "1" }]);
});

Deno.test("otlpHeaders() leaves out what gRPC cannot send, and names it by position", () => {
  const variable = "OTEL_EXPORTER_OTLP_HEADERS";
  const text = "secret,=1,a b=1,:path=/,key-bin=1,line=a%0Ab,city=Zürich,good=1";
  deepStrictEqual(otlpHeaders({ [variable]: text }), {
    headers: { good: "1" },
    invalid: [1, 2, 3, 4, 5, 6, 7].map((position) => ({ variable, position })),
  });
});
