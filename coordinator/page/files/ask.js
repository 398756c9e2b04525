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
  let answer = { code: '', message: text };
  try {
    answer = JSON.parse(text);
  } catch {
    // Only an error is no JSON, and its text says enough.
  }
  if (!response.ok) throw Object.assign(new Error(answer.message), { code: answer.code });
  return answer;
}

/** What to tell people of an error of ask. @param {unknown} e */
export function reason(e) {
  const { code, message } = /** @type {Error & { code?: string }} */ (e);
  return code ? message : `No response from the node. (${message})`;
}
