// Calls of the API as the person at this tab.

import { ask } from './ask.js';
import { authorization } from './login.js';

/** The longest reason that the node accepts. */
export const maxReasonBytes = 256;

/** @param {string} method @param {object} request */
export const call = async (method, request) => ask(`conch.v1.Conch/${method}`, request, await authorization());
