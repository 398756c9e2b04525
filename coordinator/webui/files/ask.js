// Requests to the node that serves the page.

/**
 * Asks the node.
 * @param {string} path
 * @param {object} request
 * @param {Record<string, string>} [headers]
 * @returns {Promise<any>} its answer; an error has the node's sentence and its code, or no code if the node did not answer
 */
export async function ask(path, request, headers) {
  const response = await fetch(path, {
    method: 'POST', body: JSON.stringify(request), headers: { 'Content-Type': 'application/json', ...headers }, cache: 'no-store',
  });
  const text = await response.text();
  const answer = parseObject(text);
  if (!response.ok) throw Object.assign(new Error(answer?.message ?? text), { code: answer?.code ?? '' });
  if (!answer) throw new Error('The response is not valid JSON. A proxy may have replaced it or cut it off.');
  return answer;
}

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
