/** Wraps the text of a settings file for a test that expects no warning. */
import { fail } from "node:assert/strict";
import type { SettingsSource } from "../../../base/formats/settings_file.ts";

export function sourceOf(
  content: string,
  environment: Record<string, string> = {},
): SettingsSource {
  return { subject: "backup.json", content, environment, warn: fail };
}
