// Finds the token in what a user has pasted: a token alone, or any output of conch access. No message quotes the text.

const accessToken = /conch_[a-z2-7]{16}_[a-z2-7]{52}_[a-z2-7]{7}/;
const jwt = /^eyJ[\w-]*\.[\w-]+\.[\w-]+$/;
const cellOfURL = /conch:\/\/[^\s"/]*\/([\w.-]+)/;

/** Reports whether a text has a cluster URL or an access token, even an incomplete one. @param {string} text */
export const looksLikeToken = (text) => /conch:\/\/|conch_[a-z2-7]{16}_/.test(text);

/**
 * Returns the token in a text, and the cell that its URL names. It throws an error like those of ask if there is no token.
 * @param {string} text
 * @returns {{ token: string, cell?: string }}
 */
export function findToken(text) {
  const [token] = accessToken.exec(text) ?? jwt.exec(text.trim()) ?? [];
  if (token) return { token, cell: cellOfURL.exec(text)?.[1] };
  const message = looksLikeToken(text) ? 'The access token is missing or incomplete. Copy the whole output of conch access.'
    : 'This is not an access token. To log in with a password, enter your user name too.';
  throw Object.assign(new Error(message), { code: 'UNAUTHENTICATED' });
}

/** Returns the public ID of an access token. @param {string} token */
export const tokenID = (token) => token.split('_')[1];
