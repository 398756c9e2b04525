// Makes the calls of node-zookeeper-client, and prints what does not depend on the server.
const zookeeper = require('node-zookeeper-client');

const client = zookeeper.createClient(process.argv[2], { sessionTimeout: 30000 });
const show = (x) => (x?.cversion === undefined ? x : [x.version, x.cversion, x.dataLength, x.numChildren]);
const note = (event) => console.log('> event', event.getName(), event.getPath());
const call = (on, name, ...args) => new Promise((done) => on[name](...args, (error, ...results) => {
  console.log('>', name, error?.getName() ?? JSON.stringify(results.map(show)));
  done();
}));

client.once('connected', async () => {
  await call(client, 'exists', '/node', note);
  await call(client, 'mkdirp', '/node/a');
  await call(client, 'create', '/node/a/n', Buffer.from('x'), zookeeper.CreateMode.EPHEMERAL_SEQUENTIAL);
  await call(client, 'getChildren', '/node/a', note);
  await call(client, 'setData', '/node/a', Buffer.from('y'), 3);
  await call(client.transaction().check('/node/a', 0).remove('/node/a/n0000000000', -1).create('/node/b'), 'commit');
  await call(client, 'getData', '/node/a');
  await call(client, 'getACL', '/node');
  client.close();
});
client.connect();
