// The packets of DRPC, for a connection with one stream.

import { Reader, Writer } from "./codec.mjs";

export const invokePacket = 1;
export const messagePacket = 2;
export const errorPacket = 3;
export const maxPacketBytes = 4 << 20;

const streamID = 1;
const doneFlag = 1;
const controlFlag = 128;

/** Returns a packet as one frame. @param {number} kind @param {number} number Starts at 1, and increases. @param {Uint8Array} data */
export function encodePacket(kind, number, data) {
  const writer = new Writer();
  for (const value of [2 * kind + doneFlag, streamID, number]) writer.varint(value);
  writer.delimited(data);
  return writer.finish();
}

/** Returns the header of a frame, or undefined if it is incomplete. @param {Reader} reader */
function readHeader(reader) {
  try {
    const flags = reader.data[reader.skip(1)];
    reader.varint(); // the stream
    reader.varint(); // the number of the packet
    return { flags, size: Number(reader.varint()) };
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}

/** Assembles packets from the bytes of a connection. */
export class PacketReader {
  /** @type {Buffer[]} */
  #chunks = []; // of an incomplete frame
  #missingBytes = 0; // until that frame can be complete
  /** @type {Buffer[]} */
  #frames = []; // of an incomplete packet
  #packetBytes = 0;

  /** Whether a part of a packet has arrived. */
  get isReceiving() {
    return this.#chunks.length > 0 || this.#frames.length > 0;
  }

  /** Returns the packets that a chunk completes. @param {Buffer} chunk */
  read(chunk) {
    /** @type {{ kind: number, data: Buffer }[]} */
    const packets = [];
    this.#chunks.push(chunk);
    this.#missingBytes -= chunk.length;
    if (this.#missingBytes > 0) return packets;
    const reader = new Reader(join(this.#chunks));
    this.#chunks = [];
    while (reader.position < reader.data.length) {
      const start = reader.position;
      const header = readHeader(reader);
      if (header && this.#packetBytes + header.size > maxPacketBytes) throw new Error("a message has more than 4 MiB");
      this.#missingBytes = header ? reader.position + header.size - reader.data.length : 1;
      if (!header || this.#missingBytes > 0) {
        this.#chunks = [reader.data.subarray(start)];
        break;
      }
      const data = reader.data.subarray(reader.skip(header.size), reader.position);
      if (header.flags & controlFlag) continue;
      this.#frames.push(data);
      this.#packetBytes += data.length;
      if (!(header.flags & doneFlag)) continue;
      packets.push({ kind: header.flags >> 1, data: join(this.#frames) });
      this.#frames = [];
      this.#packetBytes = 0;
    }
    return packets;
  }
}

/** @param {Buffer[]} parts */
const join = (parts) => (parts.length === 1 ? parts[0] : Buffer.concat(parts));
