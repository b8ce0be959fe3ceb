// SPDX-License-Identifier: Apache-2.0
// Uses the package etcd3 of npm. The arguments are the URLs of the daemons.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { Etcd3, EtcdLockFailedError, EtcdLeaseInvalidError } = require("etcd3");

async function main() {
  const c = new Etcd3({ hosts: process.argv.slice(2) });
  assert.equal((await c.maintenance.status()).version, "3.7.0");
  assert.equal((await c.cluster.memberList({})).members.length, 3);

  const js = c.namespace("js/");
  const watcher = await js.watch().prefix("k").withPreviousKV().create();
  const seen = [];
  watcher.on("put", (kv, old) => seen.push(`${kv.key}=${kv.value} ${old?.value}`));
  const deleted = once(watcher, "delete");
  await js.put("k1").value("a");
  await js.put("k2").value("b");
  assert.ok((await js.if("k1", "Value", "==", "a").then(js.put("k1").value("c")).commit()).succeeded);
  assert.deepEqual(await js.getAll().prefix("k").strings(), { k1: "c", k2: "b" });
  assert.equal(await js.getAll().count(), 2);
  await js.delete().key("k2");
  assert.equal(`${(await deleted)[1].value}`, "b");
  assert.deepEqual(seen, ["k1=a undefined", "k2=b undefined", "k1=c a"]);
  await watcher.cancel();

  const lease = js.lease(60);
  await lease.put("leased").value("x");
  assert.equal((await lease.keepaliveOnce()).TTL, "60");
  await lease.revoke();
  assert.equal(await js.get("leased").string(), null);
  await assert.rejects(js.put("leased").value("x").lease("12345").exec(), EtcdLeaseInvalidError);

  await js.lock("lock").do(() => assert.rejects(js.lock("lock").acquire(), EtcdLockFailedError));

  await js.put("n").value(0);
  const increment = async (tx) => tx.put("n").value((await tx.get("n").number()) + 1);
  const add = () => js.stm({ retries: 100 }).transact(increment);
  await Promise.all(Array.from({ length: 8 }, add));
  assert.equal(await js.get("n").number(), 8);

  const election = js.election("chair");
  const first = await election.campaign("first").wait();
  const second = election.campaign("second");
  const elected = second.wait();
  assert.equal(await election.leader(), "first");
  await first.resign();
  await elected;
  assert.equal(await election.leader(), "second");
  await second.resign();
  c.close();
}

// Node also ends with status 0 when a promise never settles.
process.exitCode = 1;
main().then(() => process.exit(0));
