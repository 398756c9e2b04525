// An AbortSignal in place of the options never cancelled anything.
import { conch } from "./_client.mjs";

console.log(await conch.lock("misplaced/a", AbortSignal.abort(), () => "ran although aborted").catch((error) => error.name));
