// A service whose leader throws at the shutdown, and leaves no work behind, has handed over when its process has ended.
import { execFileSync } from "node:child_process";
import { clientUrl, conch } from "./_client.mjs";

for (const ending of ["", "process.exit(0);"]) {
  const program = `
    const conch = await import("${clientUrl}");
    const stop = new AbortController();
    const work = (leader, signal) => stop.abort() ?? signal.throwIfAborted();
    await conch.lead("abort/a", { signal: stop.signal, lockDelayMs: 600_000 }, work).catch(() => {});
    ${ending}`;
  execFileSync(process.execPath, ["--input-type=module", "-e", program]);
  console.log(await conch.elect("abort/a", { waitMs: 0 }, (leader) => leader.predecessor.ended));
}
