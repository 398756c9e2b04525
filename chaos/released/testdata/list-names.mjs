// Prints the public names of the Node client in the given file: the exports, and the members of exported classes.
import { pathToFileURL } from "node:url";

const client = await import(pathToFileURL(process.argv[2]).href);
for (const [name, value] of Object.entries(client)) {
  console.log(name);
  for (let prototype = value?.prototype; prototype && prototype !== Object.prototype; prototype = Object.getPrototypeOf(prototype)) {
    for (const member of Object.getOwnPropertyNames(prototype)) {
      if (!member.startsWith("_")) console.log(`${name}.${member}`);
    }
  }
}

// Methods such as lock and lead are properties of each instance. A client connects only at its first call.
for (const member of Object.keys(new client.Client("conch.invalid:7654"))) console.log(`Client.${member}`);
