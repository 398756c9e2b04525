// Uses the keys, watches, leases, locks and elections of etcd3, and exits with an error if a result is wrong.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import process from 'node:process';

import { Etcd3, EtcdLockFailedError } from 'etcd3';

const client = new Etcd3({ hosts: process.argv[2] });

const watcher = await client.watch().prefix('config/').create();
const [[event]] = await Promise.all([once(watcher, 'put'), client.put('config/limit').value('12').exec()]);
assert.equal(event.value.toString(), '12');
assert.deepEqual(await client.getAll().prefix('config/').strings(), { 'config/limit': '12' });
await watcher.cancel();

const lease = client.lease(600);
await lease.put('member').value('alive');
await lease.keepaliveOnce();
assert.equal(await client.get('member').string(), 'alive');
await lease.revoke();
assert.equal(await client.get('member').string(), null);

const lock = await client.lock('job').ttl(600).acquire();
await assert.rejects(client.lock('job').acquire(), EtcdLockFailedError);
await lock.release();
await client.lock('job').do(() => {});

const election = client.election('primary', 600);
const first = await election.campaign('first').wait();
const second = election.campaign('second');
assert.equal(await election.leader(), 'first');
await Promise.all([second.wait(), first.resign()]);
assert.equal(await election.leader(), 'second');
await second.resign();

// A keep-alive response that arrives after a revocation restarts a timer in etcd3, which would delay the exit by the lease's TTL.
process.exit(0);
