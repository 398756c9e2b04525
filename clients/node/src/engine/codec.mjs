// Protobuf from the generated table. A message is a plain object, an enum is its name, and an absent field stays absent.
// An integer is a number if that is exact, and otherwise a BigInt. Bit operators would cut a number to 32 bits.

import { ENUMS, MESSAGES } from "../schema.mjs";

/** @import { Message } from "./types.mjs" */
/** @typedef {{ number: number, name: string, type: string, repeated: boolean, isVarint: boolean }} Field */

const varintWire = 0;
const fixed64Wire = 1;
const lengthWire = 2;
const fixed32Wire = 5;
const varintTypes = ["uint64", "int64", "sint32", "bool"];

/** @type {Record<string, Map<string | number, Field>>} The fields of each message, by name and by number. */
const tables = {};
for (const [type, text] of Object.entries({ ...MESSAGES, map: "1 key string,2 value string" })) {
  tables[type] = new Map();
  for (const [, number, name, fieldType, star] of text.matchAll(/(\d+) (\w+) (\w+)(\*?)/g)) {
    const isVarint = varintTypes.includes(fieldType) || fieldType in ENUMS;
    const field = { number: Number(number), name, type: fieldType, repeated: Boolean(star), isVarint };
    tables[type].set(name, field).set(field.number, field);
  }
}

/** @type {Record<string, Record<string, number>>} */
const enumNumbers = {};
for (const [type, names] of Object.entries(ENUMS)) {
  enumNumbers[type] = Object.fromEntries(Object.entries(names).map(([number, name]) => [name, Number(number)]));
}

/** Appends to a buffer that grows. */
export class Writer {
  #buffer = Buffer.allocUnsafe(256);
  #length = 0;

  /** @param {number | bigint} value Not negative. */
  varint(value) {
    this.#reserve(10);
    let rest = value;
    for (; typeof rest === "bigint" && rest > 127n; rest >>= 7n) this.#buffer[this.#length++] = Number(rest & 127n) + 128;
    for (rest = Number(rest); rest > 127; rest = Math.floor(rest / 128)) this.#buffer[this.#length++] = (rest % 128) + 128;
    this.#buffer[this.#length++] = rest;
  }

  /** Appends text or bytes, after their length. @param {string | Uint8Array} value */
  delimited(value) {
    const size = Buffer.byteLength(value);
    this.varint(size);
    this.#reserve(size);
    if (typeof value === "string") this.#buffer.write(value, this.#length);
    else this.#buffer.set(value, this.#length);
    this.#length += size;
  }

  /** @param {Uint8Array} data */
  bytes(data) {
    this.#reserve(data.length);
    this.#buffer.set(data, this.#length);
    this.#length += data.length;
  }

  /** Leaves one byte for the length of what follows. Returns the argument for endNested. */
  beginNested() {
    this.varint(0);
    return this.#length;
  }

  /** @param {number} start */
  endNested(start) {
    const size = this.#length - start;
    let extraBytes = 0;
    for (let rest = size; rest > 127; rest = Math.floor(rest / 128)) extraBytes++;
    this.#reserve(extraBytes + 10);
    if (extraBytes) this.#buffer.copyWithin(start + extraBytes, start, this.#length);
    this.#length = start - 1;
    this.varint(size);
    this.#length += size;
  }

  finish() {
    return this.#buffer.subarray(0, this.#length);
  }

  /** @param {number} size */
  #reserve(size) {
    if (this.#length + size <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(2 * this.#length + size + 10);
    larger.set(this.#buffer);
    this.#buffer = larger;
  }
}

/** Reads from a buffer. It throws a RangeError at the end of the data. */
export class Reader {
  position = 0;

  /** @param {Buffer} data */
  constructor(data) {
    this.data = data;
  }

  /** @returns {number | bigint} */
  varint() {
    let value = 0;
    for (let scale = 1; scale < 2 ** 49; scale *= 128) {
      const byte = this.data[this.skip(1)];
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
    let large = BigInt(value);
    for (let shift = 49n; shift < 70n; shift += 7n) {
      const byte = this.data[this.skip(1)];
      large += BigInt(byte & 127) << shift;
      if (byte < 128) return narrow(BigInt.asUintN(64, large));
    }
    throw new Error("a number has more than 10 bytes");
  }

  /** Returns the position of the skipped bytes. @param {number} size */
  skip(size) {
    if (this.position + size > this.data.length) throw new RangeError("the message is truncated");
    this.position += size;
    return this.position - size;
  }
}

/** @param {bigint} value */
const narrow = (value) => (Number.isSafeInteger(Number(value)) ? Number(value) : value);

/** @param {Field} field @param {any} value */
function toVarint({ name, type }, value) {
  if (type === "bool") return value ? 1 : 0;
  if (type in enumNumbers) return enumNumbers[type][value];
  const isInteger = Number.isSafeInteger(value) || typeof value === "bigint";
  if (!isInteger || (type === "uint64" && value < 0) || (type === "sint32" && Math.abs(value + 0.5) > 2 ** 31)) {
    throw new Error(`${name}: ${value} is out of range, or not a whole number`);
  }
  if (type === "sint32") return value < 0 ? -2 * value - 1 : 2 * value;
  return value < 0 ? BigInt.asUintN(64, BigInt(value)) : value;
}

/** @param {string} type @param {number | bigint} value */
function fromVarint(type, value) {
  if (type === "uint64") return value;
  if (type === "int64") return typeof value === "bigint" ? narrow(BigInt.asIntN(64, value)) : value;
  const number = Number(value);
  if (type === "bool") return number !== 0;
  if (type === "sint32") return number % 2 ? -(number + 1) / 2 : number / 2;
  return ENUMS[type][number] ?? `UNKNOWN_${number}`;
}

/** @param {Writer} writer @param {Field} field @param {any} value */
function writeValue(writer, field, value) {
  writer.varint(field.number * 8 + (field.isVarint ? varintWire : lengthWire));
  if (field.isVarint) {
    writer.varint(toVarint(field, value));
  } else if (typeof value === "string") {
    if (/\p{Surrogate}/u.test(value)) throw new Error(`${field.name}: it is not text in UTF-8`);
    writer.delimited(value);
  } else if (ArrayBuffer.isView(value)) {
    writer.delimited(/** @type {Uint8Array} */ (value));
  } else {
    const start = writer.beginNested();
    writeMessage(writer, field.type, value);
    writer.endNested(start);
  }
}

/** The last frozen map of each field, with its encoding. Most requests have the same labels. */
const lastMaps = /** @type {Map<Field, { map: object, data: Buffer }>} */ (new Map());

/** @param {Field} field @param {Record<string, string>} map */
function encodeMap(field, map) {
  const last = lastMaps.get(field);
  if (last?.map === map) return last.data;
  const writer = new Writer();
  for (const key in map) writeValue(writer, field, { key, value: map[key] });
  if (Object.isFrozen(map)) lastMaps.set(field, { map, data: writer.finish() });
  return writer.finish();
}

/** @param {Writer} writer @param {string} type @param {Message} message */
function writeMessage(writer, type, message) {
  for (const name in message) {
    const value = message[name];
    if (value === undefined || value === null || value === 0 || value === false || value === "") continue;
    const field = /** @type {Field} */ (tables[type].get(name));
    if (field.type === "map") {
      writer.bytes(encodeMap(field, value));
    } else if (!field.repeated) {
      writeValue(writer, field, value);
    } else if (field.isVarint) {
      writer.varint(field.number * 8 + lengthWire);
      const start = writer.beginNested();
      for (const element of value) writer.varint(toVarint(field, element));
      writer.endNested(start);
    } else {
      for (const element of value) writeValue(writer, field, element);
    }
  }
}

/** @param {Reader} reader @param {string} type @param {number} end @returns {any} */
function readDelimited(reader, type, end) {
  if (type in tables) return readMessage(reader, type, end);
  const start = reader.skip(end - reader.position);
  // Bytes are copied, because a view would take its whole buffer along to another thread.
  return type === "string" ? reader.data.toString("utf8", start, end) : new Uint8Array(reader.data.subarray(start, end));
}

/** @param {Message} message @param {Field} field @param {any} value */
function store(message, { name, type, repeated }, value) {
  if (type === "map") (message[name] ??= {})[value.key ?? ""] = value.value ?? "";
  else if (repeated) (message[name] ??= []).push(value);
  else message[name] = value;
}

/** @param {Reader} reader @param {string} type @param {number} end */
function readMessage(reader, type, end) {
  /** @type {Message} */
  const message = {};
  while (reader.position < end) {
    const tag = Number(reader.varint());
    const field = tables[type].get(Math.floor(tag / 8));
    const wire = tag % 8;
    if (wire === varintWire) {
      const value = reader.varint();
      if (field?.isVarint) store(message, field, fromVarint(field.type, value));
    } else if (wire === lengthWire) {
      const size = Number(reader.varint());
      const fieldEnd = reader.position + size;
      if (!field) reader.skip(size);
      else if (!field.isVarint) store(message, field, readDelimited(reader, field.type, fieldEnd));
      else while (reader.position < fieldEnd) store(message, field, fromVarint(field.type, reader.varint()));
    } else if (wire === fixed64Wire || wire === fixed32Wire) {
      reader.skip(wire === fixed64Wire ? 8 : 4);
    } else {
      throw new Error(`${type} has a field of the wire type ${wire}`);
    }
  }
  if (reader.position > end) throw new RangeError("the message is truncated");
  return message;
}

/**
 * Encodes a message. A field of bytes may be text, and a nested message may be encoded already. It throws for an invalid value.
 * @param {string} type @param {Message} message
 */
export function encode(type, message) {
  const writer = new Writer();
  writeMessage(writer, type, message);
  return writer.finish();
}

/** Decodes a message, and skips unknown fields. @param {string} type @param {Uint8Array} data */
export function decode(type, data) {
  return readMessage(new Reader(Buffer.from(data.buffer, data.byteOffset, data.length)), type, data.length);
}
