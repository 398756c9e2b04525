// Pausing and resuming a job. The node prepares the new record, and the browser writes the record with the same transaction as the CLI.

/** @import { Job, Question, View } from './types.js' */
import { maxReasonBytes } from './call.js';
import { ask, reason as describeError } from './ask.js';
import { html } from './html.js';
import { authorization } from './login.js';
import { conch, quoted } from './shell.js';

/** How often a change is tried while runs keep changing the record, or the node is behind. */
const maxAttempts = 5;

/**
 * @param {{ name: string, resume: boolean, for: number, reason: string, pause?: string }} change
 * @param {{ action: string, reason: string, by: string }} jobAudit
 * @returns {Promise<string>} the ID of the new pause, or ''
 */
async function changeJob(change, jobAudit, attempt = 1) {
  const headers = await authorization();
  const { key, value, modRevision, pause } = await ask('page/pause-plan', change, headers).catch((e) => {
    throw Object.assign(new Error(`Nothing was changed: ${describeError(e)}`), { code: 'REJECTED' });
  });
  const txn = { compares: [{ target: 'MOD', key, number: modRevision }], success: [{ put: { key, value } }], jobAudit };
  if ((await ask('conch.v1.Conch/Txn', txn, headers)).succeeded) return pause;
  if (attempt === maxAttempts) throw Object.assign(new Error('The job’s record keeps changing. Try again.'), { code: 'REJECTED' });
  return changeJob(change, jobAudit, attempt + 1);
}

/** @param {Job} job */
function pauseEffects({ mayRetry, last }) {
  const dropped = html`<b>The failed run gets no further retry</b>, also after the pause. It was attempt ${last?.attempt} of ${last?.attempts}.`;
  return [
    'All machines skip the job. Skipped periods do not count as missed.',
    'A run in progress continues, and manual runs still work.',
    mayRetry ? dropped : 'A run that fails before the pause ends gets no retry.',
  ];
}

/** @param {Job} job */
const resumeEffects = ({ last }) => ['The job runs on its schedule again.', ...(last?.failed ? ['The failed run gets no retry.'] : [])];

/**
 * Returns the dialog that pauses a job or, if the job is paused, resumes the job.
 * @param {{ job: Job, hours: number }} a hours is the selected length of the pause, or 0 for a pause without an end
 * @param {View} v
 * @returns {Question}
 */
export function pauseQuestion(a, v) {
  const { name, pause } = a.job, verb = pause ? 'Resume' : 'Pause', action = verb.toLowerCase(), length = a.hours ? `${a.hours}h` : '';
  const job = v.picture.tables?.jobs?.rows.get(name) ?? a.job;
  const select = (/** @type {Event} */ e) => {
    a.hours = Number(/** @type {HTMLSelectElement} */ (e.target).value);
    v.redraw();
  };
  const choice = html`<select aria-label="Duration" @change=${select}>${[0, 1, 2, 8, 24, 72].map((hours) => html`
    <option value=${hours} .selected=${hours === a.hours}>${hours ? `${hours}h` : 'until resumed'}</option>`)}</select>`;
  return {
    verb: `${verb} job`, subject: name, title: html`${verb} job <span class="code">${name}</span>?`, isReversible: true, isUnrepeatable: true,
    facts: [pause ? ['Paused by', [pause.user, pause.reason].filter(Boolean).join(': ')] : ['Duration', choice]],
    happens: pause ? resumeEffects(job) : pauseEffects(job),
    shell: conch(v, `jobs ${action}`, name, length && `--for ${quoted(length)}`),
    send(reason, by) {
      // Like the CLI, the dialog omits the pause's duration from the audit event if the duration does not fit.
      const timed = reason ? `${reason} (for ${length})` : `for ${length}`;
      const audited = length && new TextEncoder().encode(timed).length <= maxReasonBytes ? timed : reason;
      return changeJob({ name, resume: !!pause, for: a.hours * 3_600_000, reason, pause: pause?.id }, { action, reason: audited, by });
    },
    done({ picture }, id) {
      const later = picture.tables.jobs?.rows.get(name);
      return later && (later.pause?.id ?? '') === id ? `Job ${action}d.` : '';
    },
    stale: 'The job no longer exists.',
  };
}
