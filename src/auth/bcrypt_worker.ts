/**
 * The worker thread that compares passwords with bcrypt hashes. It replies to each `HashCheck` with
 * true or false, in request order.
 */
import { compareSync } from "bcryptjs";

export interface HashCheck {
  readonly hash: string;
  readonly password: string;
}

self.onmessage = ({ data: { password, hash } }: MessageEvent<HashCheck>) => {
  self.postMessage(compareSync(password, hash));
};
