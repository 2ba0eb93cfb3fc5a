/** Recognizes the values that have a preview: images and JSON. */
import type { Value } from "./values.ts";

/** Formats of pixels only. SVG is a document that can hold scripts, so it stays text. */
const IMAGE_SIGNATURES = {
  png: /^\x89PNG\r\n/,
  jpeg: /^\xff\xd8\xff/,
  gif: /^GIF8[79]a/,
  webp: /^RIFF.{4}WEBP/s,
  avif: /^.{4}ftypavi[fs]/s,
  bmp: /^BM.{4}\0{4}/s,
};
const DATA_URL = /^data:image\/[a-z]+;base64,(?=[a-z\d+/]{16})/i;
/** The first byte of an array or object in SQLite's JSONB has one of these in its low four bits. */
const JSONB_CONTAINERS = [11, 12];

export interface Image {
  readonly format: string;
  readonly base64: string;
}

/** The image in a blob or a `data:` URL. Its bytes decide the format, never its declared type. */
export function imageOf(value: Value): Image | undefined {
  const prefix = value.type === "text" ? DATA_URL.exec(value.value)?.[0] : undefined;
  const inText = value.type === "text" && prefix ? value.value.slice(prefix.length) : "";
  const base64 = value.type === "blob" ? value.base64 : inText;
  const head = atob(base64.slice(0, 16));
  const format = Object.entries(IMAGE_SIGNATURES).find(([, each]) => each.test(head))?.[0];
  return format === undefined ? undefined : { format, base64 };
}

/** Whether it begins as an array or object does. */
export function mayBeJson(value: Value): boolean {
  if (value.type === "text") return /^\s*[[{]/.test(value.value);
  return value.type === "blob" &&
    JSONB_CONTAINERS.includes(atob(value.base64.slice(0, 4)).charCodeAt(0) & 15);
}

export function blobBytes({ base64 }: { readonly base64: string }): number {
  return Math.floor((base64.length - (/=*$/.exec(base64.slice(-2))?.[0].length ?? 0)) * 3 / 4);
}
