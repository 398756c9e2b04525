// The JSON of the stream, as coordinator/webui/rows.go and picture.go write it, and what the page
// keeps. For the type checker alone: no browser loads this file.

/** Unix milliseconds; left out where there is none. */
export type Time = number;
export type Labels = Record<string, string>;

export interface Cell {
  cluster: string; rights: string; exposed?: string; blind?: boolean; omitted?: boolean; keepsMinHold?: boolean;
  hidden?: string[]; mayTryLocks?: boolean; mayTryKeys?: boolean; maySave?: boolean;
  cell: string; who?: string; node: string; endpoint: string; others: string[] | null; state: string; leader: string; since?: Time;
  quorumLoss?: string; spare: number; voters: number; up: number; locks: number; elections: number; sessions: number; bytes: number; quota: number; reading?: boolean; part?: boolean; kept?: string;
}
/** When a session's client was last heard; if its keep-alive is overdue, when the session expires; and since when it is disconnected. */
export interface Contact { heard?: Time; ends?: Time; disconnected?: Time }
/** How many connected clients wait, and how many more are disconnected and passed over. */
export interface Queue { waiting?: number; aside?: number }
/** The wait after the last holder. `minimumFrom` is when the lock delay ends, if a minimum hold time follows. */
export interface Delay { delayed?: Time; delayToken?: string; minimumFrom?: Time; restored?: boolean }
export interface Lock extends Delay, Queue {
  name: string; mode: string; capacity?: number; used?: number; holders?: number; session?: string; labels?: Labels; token?: string;
  since?: Time; ends?: Time; disconnected?: Time; first?: Time; next?: string; usual?: number; long?: Time; kept?: boolean;
  expires?: Time; stopping?: Stopping;
}
/** A former holder or leader that keeps its place until it confirms its stop, or at the latest `until`. Force skips the time up to `deadline`. */
export interface Stopping { session: string; token: string; labels?: Labels; permits?: number; heard: Time; disconnected?: Time; deadline: Time; until: Time }
export interface KeyLock { name: string; session?: string; value?: string; waiting?: number }
export interface LockFact extends Lock { found: boolean; may: boolean; mayAcquire?: boolean; waiter?: Waiter }
/** How long a holder would keep its place after a loss: until `stopBy` at the latest, and then for `delay`. A minimum hold time ends at `minUntil`. */
export interface Loss { stopBy?: Time; delay?: number; minUntil?: Time }
export interface Holder extends Contact, Loss { session: string; token: string; since: Time; queued: Time; labels: Labels | null; permits?: number; expires?: Time; until?: Time; with?: string[]; may: boolean; identity?: string; kept?: boolean; value?: string; waits?: Wait[] }
/** A claim that a holder waits for. An empty name is a lock that the reader may not see. */
export interface Wait { names: string[]; any?: boolean; since: Time; under?: boolean }
/** `preemption` warns that a transfer to the candidate would be undone, and `skipped` means that the candidate would not lead at all. */
export interface Candidate extends Contact {
  session: string; labels: Labels | null; value?: string; priority?: number; aside?: boolean; preemption?: string; skipped?: boolean;
}
export interface Waiter extends Candidate {
  sequence: string; since: Time; deadline?: Time; identity?: string; mode?: string; permits?: number; with?: string[]; any?: boolean;
}
export interface Election extends Contact, Delay, Loss, Queue {
  name: string; term: string; session?: string; labels?: Labels; token?: string; since?: Time; value?: string; lost?: boolean;
  stopping?: Stopping; next?: Candidate[]; heir?: string; may: boolean;
}
export interface ShardGroup {
  name: string; shards: number; ownerless?: number; owners?: { host: string; shards: number }[]; others?: number;
}
export interface Session extends Contact {
  id: string; labels: Labels | null; ttl: number; expires?: Time; has?: Has[]; claims: number; keys?: number; may: boolean;
}
export interface Has { verb: string; name: string; since: Time; token?: string; minUntil?: Time }
export interface ElectionFact extends Election { found: boolean }
export interface SessionFact extends Session { found: boolean; all?: Labels; identity?: string }
export interface Recent { name: string; labels?: Labels; session: string; since?: Time; until: Time; ended: string }
export interface Node {
  name: string; endpoint?: string; role: string; state?: string; up: boolean; voter: boolean; heard?: Time; behind?: number; version?: string;
  certificate?: Time; expiring?: boolean; disk?: number; free?: number; scarce?: boolean; differs?: boolean; zone?: string;
}
export interface Look {
  what: string; name?: string; host?: string; since?: Time; ends?: Time; usual?: number; waiting?: number; next?: string; term?: string;
  election?: boolean; free?: number; text?: string; advice?: string;
}

/** A job's summary, one of its runs and its active pause, as jobrows.go writes them. */
export interface Job {
  name: string; invalid?: boolean; problem?: string; every?: number; at?: number; cron?: string; tz?: string; grace?: number; next?: Time;
  declared?: Time; last?: JobRun; failed?: number; missed?: number; pause?: JobPause; state: string; overdue?: number; recent?: string;
  failing?: boolean; skipped?: number; retry?: Time; mayRetry?: boolean; advice?: string[]; shouldStop?: boolean; deserted?: boolean; position?: string;
}
export interface JobRun {
  due: Time; started: Time; ended?: Time; result: string; failed?: boolean; host?: string; attempt?: number; attempts?: number;
  missed?: number; paused?: number; stderr?: string; noOutput?: string; stopped?: string; token?: string; requestedBy?: string; unkept?: number;
}
export interface JobReplica { host: string; pid: number; started: Time; line?: string; lineSince: Time; allowsRun?: boolean; role?: string }
export interface JobPause { id: string; from: Time; until?: Time; user?: string; reason?: string }

/** A tenure as LockHistory of the contract has it. */
export interface Tenure {
  token: string; lastToken?: string; session: string; labels?: Labels; fromUnixMs?: string; toUnixMs?: string; ended?: string; reason?: string; by?: string; identity?: string;
  byIdentity?: string; unhealthy?: boolean;
}

/** A row of a key's history, and the other data of the key view, as keyhistory.go writes them. */
export interface KeyVersion { revision: string; time?: Time; deleted?: boolean; version?: string; size: number; preview?: string }
export interface KeySummary { modified?: string; compacted?: string }

/** Messages of the JSON API. Keys and values are in base64. */
export interface KeyValue { key: string; value?: string; createRevision: string; modRevision: string; version: string; session?: string }
export interface RangeResponse { kvs?: KeyValue[]; more?: boolean }
export interface AuditEvent {
  number: string; revision: string; timeUnixMs: string; identity?: string; credential?: string; address?: string; node?: string; by?: string;
  action: string; kind: string; name?: string; owner?: string; session?: string; token?: string; count?: string; reason?: string; outcome: string;
  successor?: string; successorHost?: string;
}
export interface AuditResponse { events?: AuditEvent[]; next: string; more?: boolean; revision: string }

export interface Rows {
  locks: Lock; keylocks: KeyLock; elections: Election; sessions: Session; nodes: Node; look: Look; holders: Holder; stopping: Stopping; queue: Waiter; claims: Has; recent: Recent;
  versions: KeyVersion; jobs: Job; runs: JobRun; replicas: JobReplica; leaders: Election | ShardGroup;
}
export interface Table<R> { total: number; first: number; keys: string[]; rows: Map<string, R> }
export type Tables = { [K in keyof Rows]?: Table<Rows[K]> };

/** What the node last said. `query` is the request that the tables answer. */
export interface Picture extends Facts { now: Time; at: number; revision: string; query: string; tables: Tables }
export interface Facts {
  cell?: Cell; lock?: LockFact; election?: ElectionFact; session?: SessionFact; key?: KeySummary; jobsNotice?: string;
  jobProblems?: { count: number; incomplete?: boolean }; jobCounts?: Record<string, number> | null; mayPause?: boolean;
  mayRun?: boolean; mayStop?: boolean;
}

export interface StreamEvent {
  now: Time; revision: string; facts?: Facts;
  tables?: Record<string, { total: number; first: number; keys: string[] | null; rows?: Record<string, unknown> }>;
}

export interface Route {
  view: string; name: string; search: string; order: string; reverse: boolean; first: number; state: string; params: URLSearchParams;
}

/** The exports of a view that is loaded on demand. */
export interface OnDemandView {
  draw: (v: View) => unknown;
  /** Returns the fields of the stream's request that differ from the route. */
  streamRequest?: (route: Route) => object;
  /** Reports whether the view needs the history of the lock with its name. */
  needsHistory?: (picture: Picture) => boolean;
  /** Returns the address that Esc opens. */
  parent?: (route: Route) => string;
}

export type Connection = { state: 'opening' | 'live' | 'lost' | 'refused'; message: string; status: number };

/** A login with the account at a provider. */
export interface Account {
  provider: string;
  token: string;
  /** Brings the next token; empty: the person has to log in again. */
  refresh: string;
  nonce?: string;
  /** How long the token is valid, in milliseconds. */
  lasts: number;
}

/** Something that a person is asked to confirm. */
export type Action =
  | { does: 'break'; name: string; holder: Holder }
  | { does: 'end'; session: Session }
  | { does: 'transfer'; election: Election; candidates: Candidate[]; chosen?: Candidate }
  | { does: 'shorten'; kind: 'lock' | 'election'; name: string; delay: Delay }
  | { does: 'force'; kind: 'lock' | 'election'; name: string; holder: Stopping }
  | { does: 'pause'; job: Job; hours: number }
  /** The action of a view that is loaded on demand, and brings its own dialog. */
  | { does: 'ask'; question: (v: View) => Question };

/** The dialog of an action. */
export interface Question {
  verb: string; subject: string; title: unknown; facts: unknown[][]; happens: unknown[]; shell: string; stale: string;
  /** Says what the action has done, or returns '' if the view does not show that. `result` is what `send` has returned. Without it, the view reports the result. */
  done?: (v: View, result: unknown) => string;
  /** Asks whether an earlier request without an answer has taken effect. */
  wasDone?: () => Promise<boolean>;
  /** A second request cannot recognize the effect of the first, so the dialog offers no retry after a request without an answer. */
  isUnrepeatable?: boolean;
  /** Says why the action cannot be sent yet. */
  obstacle?: string;
  /** A reversible action needs no reason. */
  isReversible?: boolean;
  /** Says where the reason is recorded, if that is not the audit log. */
  reasonNote?: string;
  /** The label of a box with which the person forces the action. */
  forceLabel?: string;
  send: (reason: string, by: string) => Promise<unknown>;
}

/** What a view is made of. */
export interface View {
  route: Route; picture: Picture; now: Time;
  /** The node answers and there is a leader, so that actions can be offered. */
  acts: boolean;
  ask: (action: Action) => void;
  history: { name: string; tenures: Tenure[]; hasOlder?: boolean; failed: string };
  redraw: () => void;
}

/** A column of a table. `class` places it on small screens, see page.css. */
export interface Column<R> { head: unknown; optional?: boolean; order?: string; class?: string; label?: string; mark?: (row: R) => string; show: (row: R) => unknown }
/** `kind` is a table's class. `news` returns the bad news in a row, or ''; when that changes, the table shows its current rows at once. */
export interface TableOptions<R> { kind?: string; news?: (row: R) => string }
