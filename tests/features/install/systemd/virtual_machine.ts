/**
 * Three Debian machines with the real systemd, under qemu-system. Their network joins only them. They
 * share /mnt/history, and /mnt/files for what an operator would copy between them.
 */
import { strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { PROJECT } from "../../../../scripts/executable/parts.ts";
import { shellWord } from "../../../../src/base/messages/shell_word.ts";
import { succeed } from "../packaging/installed.ts";
import { eventually } from "../../../support/cluster.ts";
import { allowTimeForEmulation } from "../../../support/node_logs.ts";
import { whyNoPackages } from "../../../support/packages.ts";
import { findMissingProgram } from "../../../support/toolchains.ts";

const IMAGE_SCRIPT = `${PROJECT}/tests/features/install/systemd/debian_image.sh`;

/**
 * How many times slower the machines' clocks run. With real time, timers and health checks alone
 * would fill the emulated processors, and the timeouts of Dust and HAProxy would keep expiring.
 */
const SLOWDOWN = 10;
const SLOW_CLOCK = {
  LD_PRELOAD: "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
  FAKETIME: `+0 x${1 / SLOWDOWN}`,
  NO_FAKE_STAT: "1",
};

/** With `show_status`, the console names the unit for which a boot waits. */
const KERNEL_OPTIONS =
  "root=/dev/vda rw console=ttyS0 quiet systemd.show_status=auto mitigations=off no_timer_check";

/** By the machine's clock. The watchdog takes 60. */
const SCRIPT_SECONDS_MAX = 90;
/** Longer, so that a script that hangs still shows its output and the service's log. */
const ANSWER_MS_MAX = (SCRIPT_SECONDS_MAX + 5) * SLOWDOWN * 1000;

allowTimeForEmulation();

/** Why this machine cannot run them; undefined if it can. */
export function whyNoVirtualMachines(): string | undefined {
  if (Deno.uid() !== 0 || Deno.build.arch !== "x86_64") return "it needs root on x86-64";
  if (!existsSync(SLOW_CLOCK.LD_PRELOAD)) return "it needs libfaketime";
  return whyNoPackages("x86_64") ??
    findMissingProgram("qemu-system-x86_64 --version && debootstrap --version");
}

/** Builds the image once for each version of its script. @returns its folder. */
export async function debianImage(): Promise<string> {
  const hash = createHash("sha256").update(Deno.readFileSync(IMAGE_SCRIPT)).digest("hex");
  const folder = `${PROJECT}/.cache/debian-${hash.slice(0, 8)}`;
  Deno.mkdirSync(folder, { recursive: true });
  using lock = await Deno.open(`${folder}/lock`, { create: true, write: true });
  const isExclusive = true;
  await lock.lock(isExclusive);
  if (!existsSync(`${folder}/disk`)) {
    await succeed(["unshare", "--mount", "sh", IMAGE_SCRIPT], { cwd: folder });
  }
  return folder;
}

/** Boots a.example, b.example and c.example. `folder/files` must exist, and becomes /mnt/files. */
export async function bootMachines(folder: string, stack: AsyncDisposableStack) {
  const image = await debianImage();
  Deno.mkdirSync(`${folder}/history`, { mode: 0o755 });
  const start = (number: number) => stack.use(new VirtualMachine(number, { image, folder }));
  const first = start(1);
  await eventually(() => Promise.resolve(existsSync(`${folder}/link3`)), "the network");
  const machines = [first, start(2), start(3)] as const;
  await Promise.all(machines.map((machine) => machine.untilBooted()));
  return machines;
}

export class VirtualMachine implements AsyncDisposable {
  readonly host: string;
  readonly #console: string;
  readonly #process: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;
  readonly #lines: AsyncIterator<string>;

  constructor(number: number, { image, folder }: { image: string; folder: string }) {
    this.host = `${"abc"[number - 1]}.example`;
    this.#console = `${folder}/${this.host}.log`;
    const args = [
      ...["-nodefaults", "-display", "none", "-m", "1536", "-cpu", "Nehalem"],
      ...["-kernel", `${image}/kernel`, "-initrd", `${image}/initrd`],
      ...["-append", KERNEL_OPTIONS],
      ...["-drive", `file=${image}/disk,format=raw,if=virtio,snapshot=on`],
      ...["-serial", `file:${this.#console}`, "-device", "virtio-rng", "-device", "virtio-serial"],
      ...["-chardev", "stdio,id=shell", "-device", "virtserialport,chardev=shell,name=shell"],
      ...["history", "files"].flatMap((name) => [
        "-virtfs",
        `local,path=${folder}/${name},mount_tag=${name},security_model=mapped-xattr`,
      ]),
      ...networkOf(number).flatMap((each) => ["-netdev", each]),
      ...["-device", `virtio-net,netdev=own,romfile=,mac=52:54:00:00:00:0${number}`],
    ];
    const options = {
      args,
      cwd: folder,
      env: SLOW_CLOCK,
      stdin: "piped",
      stdout: "piped",
    } as const;
    this.#process = new Deno.Command("qemu-system-x86_64", options).spawn();
    this.#input = this.#process.stdin.getWriter();
    this.#lines = createInterface(Readable.from(this.#process.stdout))[Symbol.asyncIterator]();
  }

  /** Runs a Bash script as a user who may use sudo. It must succeed. @returns both its outputs. */
  async sh(script: string): Promise<string> {
    const { code, output } = await this.run(script);
    if (code === 0) return output;
    const journal = await this.run("sudo journalctl -u dust -n 40");
    throw new Error(`${this.host}: ${script}\nended with ${code}: ${output}\n${journal.output}`);
  }

  async run(script: string): Promise<{ code: number; output: string }> {
    await this.#send(
      `exec timeout ${SCRIPT_SECONDS_MAX} bash -eo pipefail -c ${shellWord(script)}`,
    );
    const [code, output = ""] = (await this.#nextLine()).split(" ");
    return { code: Number(code), output: Buffer.from(output, "base64").toString().trim() };
  }

  async reboot(): Promise<void> {
    await this.sh("sudo systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl reboot");
    await this.untilBooted();
  }

  /** Resets the machine, which loses its memory and what its kernel has not written yet. */
  async reset(): Promise<void> {
    await this.#send("echo b | sudo tee /proc/sysrq-trigger");
    await this.untilBooted();
  }

  async untilBooted(): Promise<void> {
    strictEqual(await this.#nextLine(), "booted");
  }

  #send(script: string): Promise<void> {
    return this.#input.write(Buffer.from(`${Buffer.from(script).toString("base64")}\n`));
  }

  async #nextLine(): Promise<string> {
    const timer = setTimeout(() => this.#process.kill("SIGKILL"), ANSWER_MS_MAX);
    const { done, value } = await this.#lines.next().finally(() => clearTimeout(timer));
    if (!done) return value;
    throw new Error(`${this.host} does not answer:\n${Deno.readTextFileSync(this.#console)}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#input.close();
    await this.#process[Symbol.asyncDispose]();
  }
}

/** The first machine's emulator is the hub, and the others reach it through Unix sockets. */
function networkOf(number: number): string[] {
  const link = (to: number) => `stream,addr.type=unix,addr.path=link${to}`;
  if (number > 1) return [`${link(number)},id=own,server=off`];
  return [
    "hubport,id=own,hubid=0",
    ...[2, 3].flatMap((to) => [
      `${link(to)},id=link${to},server=on`,
      `hubport,id=port${to},hubid=0,netdev=link${to}`,
    ]),
  ];
}
