// A subclass adds the method that version 1.1 lacked.
import { conch } from "./_client.mjs";

class Scheduler extends conch.Client {
  lead(name, work) {
    return this.elect(`subclass/${name}`, { value: "me" }, work);
  }
}

console.log(await new Scheduler().lead("primary", (leader) => leader.name));
