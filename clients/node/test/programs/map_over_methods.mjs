// Methods are passed to map, which adds an index and the array to each call.
import { conch, state } from "./_client.mjs";

const client = new conch.Client();
const names = ["map/a", "map/b"];
for (const take of [client.lock, conch.lock, client.elect]) {
  try {
    const claims = await Promise.all(names.map(take));
    console.log(claims.map((claim) => claim.name).join());
    await Promise.all(claims.map(({ release }) => release()));
  } catch (error) {
    console.log(error.name);
  }
}
console.log(await Promise.all(names.map(state)), await Promise.all(names.map(conch.get)));
