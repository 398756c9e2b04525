// Requests to the node that serves the page.

/** How long a request may take. A frozen node keeps its connections open. */
const timeoutMillis = 15_000;

/**
 * Asks the node.
 * @param {string} path
 * @param {object} request
 * @param {Record<string, string>} [headers]
 * @returns {Promise<any>} its answer; an error has the node's sentence and its code, or no code if the node did not answer
 */
export async function ask(path, request, headers) {
  const { response, text } = await post(path, request, headers).catch((e) => {
    throw new Error(e.message); // The browser's own errors have a code too.
  });
  const answer = parseObject(text);
  if (!response.ok) throw /^[A-Z_]+$/.test(answer?.code) ? Object.assign(new Error(answer.message), { code: answer.code }) : new Error(describeStatus(response, text));
  if (!answer) throw new Error('The response is not valid JSON. A proxy may have replaced it or cut it off.');
  return answer;
}

/** @param {string} path @param {object} request @param {Record<string, string>} [headers] */
async function post(path, request, headers) {
  const response = await fetch(path, {
    method: 'POST', body: JSON.stringify(request), headers: { 'Content-Type': 'application/json', ...headers }, cache: 'no-store',
    signal: AbortSignal.timeout(timeoutMillis),
  });
  return { response, text: await response.text() };
}

/** Describes a failed response. The node's own text is plain, and a proxy's error page is of no use. @param {Response} response @param {string} text */
export const describeStatus = ({ headers, status }, text) => (headers.get('Content-Type')?.startsWith('text/plain') && text.trim()
  ? text.trim().slice(0, 500) : `The response has the status ${status}, and may come from a proxy.`);

/**
 * @param {string} text
 * @returns {any} the JSON object in the text, or undefined if the text is anything else
 */
function parseObject(text) {
  try {
    const value = JSON.parse(text);
    return value?.constructor === Object ? value : undefined;
  } catch {
    return undefined;
  }
}

/** What to tell people of an error of ask. @param {unknown} e */
export function reason(e) {
  const { code, message } = /** @type {Error & { code?: string }} */ (e);
  return code ? message : `No response from the node. (${message})`;
}
