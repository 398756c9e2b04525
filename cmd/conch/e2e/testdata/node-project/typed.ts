// Is only compiled, against the types of the installed package.

import { Client, Lost, type Claim, type LockOptions, lead, lock } from "conch-client";

export async function use(options: LockOptions): Promise<number> {
  const client = new Client(["127.0.0.1:7654"], { logger: console });
  const held: Claim = await client.lock("name", options);
  const result = await client.once("job", { everyMs: 1000 }, () => 1);
  const lost: boolean = await lead("primary", (_leader, signal) => signal.reason instanceof Lost);
  // @ts-expect-error The function comes last.
  await lock("name", () => {}, options);
  await client.close();
  return result.ran && !lost ? result.value : held.token;
}
