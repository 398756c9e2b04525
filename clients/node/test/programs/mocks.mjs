// A unit test replaces and spies on methods, and throws the client's errors itself.
import { mock } from "node:test";
import { conch } from "./_client.mjs";

const client = new conch.Client();
const report = () => client.lock("mocks/report", () => client.get("mocks/key"));

const lock = mock.method(client, "lock");
mock.method(conch.Client.prototype, "get", async () => "mocked");
console.log(await report(), lock.mock.callCount());

lock.mock.mockImplementation(() => Promise.reject(new conch.NotGranted("HELD", "busy", { holder: "7" })));
const error = await report().catch((thrown) => thrown);
console.log(error instanceof conch.ConchError, error.code, error.message, error.details);

mock.restoreAll();
console.log(await report());
