/**
 * Goal: a find by value with a key prefix reads only the keys with that prefix, and returns what a filter would.
 * Method: the bounds of the scan requests that reach the nodes are compared with the prefix.
 */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import type { FindOptions } from '../../../../src/protocol/calls/index.js';
import { userKeyOfIndexKey } from '../../../../src/protocol/indexes/index.js';
import { decodeScanRequest, scanSubject } from '../../../../src/protocol/wire/index.js';
import { clusterScenario } from '../cluster-scenario.js';

const name = 'orders';
const scanSubjects = ['n1', 'n2', 'n3'].map((id) => scanSubject('sim', nodeId(id)));
const keys = ['asia.1', 'eu', 'eu.1', 'eu.2', 'eu.3', 'eu/', 'us.1'];

test(
  'a find by value scans only the keys with its prefix',
  clusterScenario({ shards: 2, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name });
    await s.manage({ op: 'createIndex', name, index: 'state', on: '$.state' });
    const { process } = s.client;
    const bus = s.cluster.network.connect('c1', process);
    const bounds = new Set<string>();
    const publish = bus.publish.bind(bus);
    bus.publish = (lane, subject, payload, options) => {
      if (scanSubjects.includes(subject)) {
        const { gte, lt } = decodeScanRequest(Buffer.from(payload));
        bounds.add(`${userKeyOfIndexKey(gte)} to ${lt.subarray(gte.length - userKeyOfIndexKey(gte).length)}`);
      }
      publish(lane, subject, payload, options);
    };
    const client = await s.wait(connectClient(bus, { cluster: 'sim', clock: process.clock, random: s.world.fork() }));
    for (const key of keys) await s.wait(client.put(name, key, '{"state":"open"}'));
    await s.wait(client.put(name, 'eu.4', '{"state":"paid"}'));

    const where = { state: 'open' };
    const prefix = Buffer.from('eu.');
    const found = async (options: FindOptions = {}): Promise<string[]> => {
      const all: string[] = [];
      for await (const { key } of client.find(name, where, { prefix, ...options })) all.push(String(key));
      return all;
    };
    t.deepEqual(await s.wait(found()), ['eu.1', 'eu.2', 'eu.3']);
    t.is(await s.wait(client.findCount(name, where, { prefix })), 3);
    t.deepEqual([...bounds], ['eu. to eu/']);

    t.is(await s.wait(client.findRank(name, where, 'eu.3', { prefix })), 2);
    t.is(await s.wait(client.findRank(name, where, 'eu.1', { prefix, reverse: true })), 2);
    let after = '';
    const onMore = (token: string): void => {
      after = token;
    };
    t.deepEqual(await s.wait(found({ reverse: true, limit: 1, onMore })), ['eu.3']);
    t.deepEqual(await s.wait(found({ reverse: true, after })), ['eu.2', 'eu.1']);
    t.is(await s.wait(client.findCount(name, { state: {} }, { prefix })), 4);
  }),
);
