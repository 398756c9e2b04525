// The URL that holds a client's settings: conch://[KEY][:TOKEN]@HOST[:PORT][,HOST[:PORT]...][/CELL]. No error quotes it.

import { ConchError } from "./errors.mjs";

/** The name in the certificate of every node. A client with a cluster key verifies it instead of the host. */
export const clusterServerName = "conch.invalid";

const defaultPort = 7654;
const maxAddresses = 64;
const addressPattern = /^(\[[\dA-Fa-f:.]{2,45}\]|[\w-]{1,63}(?:\.[\w-]{1,63})*\.?)(?::([1-9]\d{0,4}))?$/;
const curvePrime = 0xffffffff00000001000000000000000000000000ffffffffffffffffffffffffn; // of P-256
const curveB = 0x5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604bn;

// A CA certificate with a placeholder for its signature, which TLS does not verify in a root. internal/clusterurl explains the fields.
const anchorTemplate =
  "308201193081ffa003020102020101300a06082a8648ce3d04030230193117301506035504030c0e436f6e636820{id}" +
  "3020170d3030303130313030303030305a180f39393939313233313233353935395a30193117301506035504030c0e436f6e636820{id}" +
  "3059301306072a8648ce3d020106082a8648ce3d03010703420004{key}" +
  "a3363034300f0603551d130101ff040530030101ff300e0603551d0f0101ff04040302010630110603551d0e040a0408{id}" +
  "300a06082a8648ce3d0403020309003006020101020101";

/** Reports whether a text is meant as a URL, so that it may contain a token. @param {string} text */
export const isClusterUrl = (text) => /conch:\/|@|:conch_/i.test(text);

/** A mistyped key is almost never a point on the curve, so that test serves as a checksum. @param {string} key */
function isClusterKey(key) {
  if (!/^[\w-]{85}[AQgw]$/.test(key)) return false;
  const hex = Buffer.from(key, "base64url").toString("hex");
  const [x, y] = [BigInt(`0x${hex.slice(0, 64)}`), BigInt(`0x${hex.slice(64)}`)];
  return x < curvePrime && y < curvePrime && (x * x * x - 3n * x + curveB - y * y) % curvePrime === 0n;
}

/**
 * Returns the parts of a URL. A part that the URL lacks is empty.
 * @param {string} given @param {string} [variable] The environment variable that has the URL.
 */
export function parseClusterUrl(given, variable) {
  /** @param {string} cause */
  const malformed = (cause) => {
    const message = `invalid cluster URL: ${cause}; copy the whole URL that conch access prints`;
    return new ConchError("INVALID_ARGUMENT", variable ? `${variable}: ${message}` : message);
  };
  const text = given.replace(/^[ \t\r\n"']+|[ \t\r\n"']+$/g, "");
  const parts = /^conch:\/\/(?:([^:@]*)(?::([^@]*))?@)?([^/]*)(?:\/(.*))?$/s.exec(text);
  if (!parts) throw malformed("it must start with conch://");
  const [, key = "", token = "", addressList, cell = ""] = parts;
  if (!addressList || /^conch:\/\/(?:[\w-]{64}|[\w-]*:conch_)[^@]*$/.test(text)) {
    throw malformed("it ends before the addresses of the nodes");
  }
  if (key && !isClusterKey(key)) throw malformed("the cluster key is incomplete or mistyped");
  if (token && !/^conch_[a-z2-7]{16}_[a-z2-7]{52}_[a-z2-7]{7}$/.test(token)) throw malformed("the access token is incomplete or mistyped");
  const addresses = addressList.split(",");
  if (addresses.length > maxAddresses) throw malformed(`it must have at most ${maxAddresses} addresses`);
  const endpoints = addresses.map((address, i) => {
    const [, host, port = defaultPort] = addressPattern.exec(address) ?? [];
    if (!host || Number(port) > 65535) throw malformed(`address ${i + 1} must be HOST or HOST:PORT`);
    return `${host}:${port}`;
  });
  if (cell && !/^[a-z\d][a-z\d-]{0,62}$/.test(cell)) throw malformed("the cell must be 1 to 63 lower-case letters, digits and hyphens");
  return { key, token, endpoints: [...new Set(endpoints)], cell };
}

/** Returns the DER of the only CA that a client with a cluster key trusts. @param {string} key */
export function trustAnchor(key) {
  const id = Buffer.from(key.slice(0, 8)).toString("hex");
  return Buffer.from(anchorTemplate.replaceAll("{id}", id).replace("{key}", Buffer.from(key, "base64url").toString("hex")), "hex");
}
