// A server that speaks the stream, in place of a node.

import { once } from "node:events";
import { createServer } from "node:net";
import { createServer as createTlsServer } from "node:tls";
import { decode, encode } from "../src/engine/codec.mjs";
import { PacketReader, encodePacket, messagePacket } from "../src/engine/drpc.mjs";

export const session = 17672256000001;
export const token = 17672256000002;
export const noLeader = { code: "NO_LEADER", message: "no leader", definite: true };

/** Returns the grant of a claim. */
export const grant = ({ items, atLeastMs, atMostMs } = {}) => ({ token, names: items && [items[0].name], atLeastMs, atMostMs });

/** Returns the handlers of a node that grants everything. */
function defaultHandlers(node) {
  const sessions = new Map(); // by nonce
  return {
    hello: () => ({ node: node.endpoint, life: 7 }),
    openSession({ nonce, acquire, campaign }, stream) {
      if (!sessions.has(String(nonce))) sessions.set(String(nonce), session + sessions.size);
      const claim = acquire ? { acquire: node.handlers.acquire(acquire, stream) } : {};
      if (campaign) claim.campaign = node.handlers.campaign(campaign, stream);
      return { session: sessions.get(String(nonce)), ...claim };
    },
    attachSession: (body) => ({ session: body.session, claims: [grant()] }),
    acquire: grant,
    campaign: grant,
    keepAlive: ({ sessions: renewed }, stream) => stream.push({ alive: { sessions: renewed } }),
    range: () => ({ kvs: [{ value: "value", modRevision: 1 }], revision: 1 }),
    watch: () => ({ started: true }),
    txn: () => ({ succeeded: true }),
    cancelWatch() {},
  };
}

/** Serves one connection. A stream has the socket, its Hello, the ID of its latest request, and push. */
function serve(node, socket) {
  const packets = new PacketReader();
  let number = 0;
  const push = (response) => void socket.write(encodePacket(messagePacket, ++number, encode("ServerFrames", { responses: [response] })));
  const stream = { socket, push };
  const respond = async ({ id, ...request }) => {
    const [[operation, body]] = Object.entries(request);
    node.requests.push({ operation, ...body });
    Object.assign(stream, { id }, operation === "hello" && { hello: body });
    const result = await (node.handlers[operation] ?? (() => ({})))(body, stream);
    if (result) push(result.code ? { id, error: result } : { id, [operation]: result });
  };
  node.streams.push(stream);
  socket.on("error", () => {}); // the client may close a connection at any time
  socket.on("data", (chunk) => {
    for (const { kind, data } of packets.read(stream.isGreeted ? chunk : chunk.subarray("DRPC!!!1".length))) {
      if (kind === messagePacket) decode("ClientFrames", data).requests.forEach(respond);
    }
    stream.isGreeted = true;
  });
}

/**
 * Starts a node until the end of a test. A handler gets the body of a request and its stream, and returns the response, which is an
 * error if it has a code. For undefined, the request stays open. The test can change node.handlers at any time.
 */
export async function startFakeNode(t, handlers = {}, tls = undefined) {
  const node = {
    requests: [],
    streams: [],
    /** Returns the requests of some operations. */
    sent: (...operations) => node.requests.filter(({ operation }) => operations.includes(operation)),
    /** Sends an event on all connections. */
    push: (response) => node.streams.forEach((stream) => stream.push(response)),
    /** Closes all connections. */
    cut: () => node.streams.forEach(({ socket }) => socket.destroy()),
  };
  const server = tls ? createTlsServer(tls, (socket) => serve(node, socket)) : createServer((socket) => serve(node, socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    node.cut();
  });
  node.endpoint = `127.0.0.1:${server.address().port}`;
  node.defaults = defaultHandlers(node);
  node.handlers = { ...node.defaults, ...handlers };
  return node;
}
