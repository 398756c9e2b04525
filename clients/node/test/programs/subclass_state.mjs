// A subclass has its own fields and its own close, and wraps inherited methods.
import { conch, state } from "./_client.mjs";

class Tracking extends conch.Client {
  #open = [];

  constructor(prefix) {
    super(process.env.CONCH_ENDPOINTS);
    const inherited = this.lock;
    this.prefix = prefix;
    this.lock = async (name) => this.#open[this.#open.push(await inherited(prefix + name)) - 1];
  }

  async get(key) {
    return (await super.get(this.prefix + key)) ?? "missing";
  }

  close() {
    return Promise.all(this.#open.map((lock) => lock.release()));
  }
}

const client = new Tracking("tracking/");
await (await client.lock("a")).put("tracking/key", "value");
console.log(await client.get("key"), await client.get("other"), await state("tracking/a"));
await client.close();
console.log(await state("tracking/a"));
