// Usage: deposit.mjs DRIVER URL AMOUNT. Reads the balance, waits for a line of input, and writes the sum.
import { once } from "node:events";

const drivers = {
  async pg(url) {
    const { default: pg } = await import("pg");
    const db = new pg.Pool({ connectionString: url });
    return async (statement) => (await db.query(statement)).rows;
  },
  async postgres(url) {
    const { default: postgres } = await import("postgres");
    const sql = postgres(url);
    return (statement) => sql.unsafe(statement);
  },
};

const [driver, url, amount] = process.argv.slice(2);
const run = await drivers[driver](url);
const [{ balance }] = await run("SELECT balance FROM account");
console.log("read", String(balance));
await once(process.stdin, "data");
await run(`UPDATE account SET balance = ${balance + Number(amount)}`);
process.exit(0);
