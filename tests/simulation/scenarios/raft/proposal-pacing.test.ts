/**
 * Goal: a leader that competes for a core sends fewer, larger rounds, and no write that waits for its round is lost or
 * applied twice.
 * Method: many clients write at once, with and without contention. The scenario checks the history.
 */
import test from '#ava';
import { type Scenario, scenario } from '../scenario.js';
import type { ScenarioClient } from '../scenario-client.js';

const cpu = { isContended: false };

/** Writes trickle in, thirty in a millisecond. Returns the number of log entries that they took. */
async function trickle(
  s: Scenario,
  clients: readonly ScenarioClient[],
  name: string,
  midway = (): void => {},
): Promise<number> {
  const { lastIndex } = s.group(s.leader(), s.shard).raft;
  const puts: Promise<unknown>[] = [];
  for (let at = 0; at < 600; at++) {
    puts.push((clients[at % clients.length] as ScenarioClient).put(`key-${at % 200}`, `${name}-${at}`));
    if (at === 400) midway();
    await s.runFor(1 / 30);
  }
  await s.wait(Promise.all(puts));
  return s.group(s.leader(), s.shard).raft.lastIndex - lastIndex;
}

test(
  'under contention writes share fewer entries, and survive a change of the leader',
  scenario({ cpu }, async (t, s) => {
    const clients = Array.from({ length: 30 }, (_, at) => s.newClient(`many-${at}`));
    await s.wait(Promise.all(clients.map((client) => client.connect())));
    s.network.distanceMs = () => 0.5;
    cpu.isContended = false;
    const unpaced = await trickle(s, clients, 'unpaced');
    cpu.isContended = true;
    const paced = await trickle(s, clients, 'paced');
    t.true(paced < 0.8 * unpaced, `${paced} entries with pacing, ${unpaced} without`);
    await trickle(s, clients, 'isolated', () => s.isolate([s.leader().id]));
  }),
);
