/**
 * Goal: a lane escapes from a faulty server, meets the other Raft lanes, and returns home, each only when it should.
 * Method: tables of what a lane and its node know. The servers s1 to s3 are configured, and s4 is only advertised.
 */
import test from '#ava';
import {
  afterDeparture,
  afterSilence,
  chooseServers,
  cleanRecord,
  isAvoided,
  type LaneView,
  type ServerRecord,
  type ServersView,
} from '../../../../../src/node/cluster/lanes/server-choice.js';
import type { Spare } from '../../../../../src/protocol/transport/index.js';

const nowMs = 10_000_000;
const minuteMs = 60_000;

/** An id differs from the name, so that a comparison of the one with the other fails. */
const idOf = (name: string): string => `id-${name}`;

/** By default a Raft lane is at s1, without a fault or a home, and all servers are usable. */
type Situation = {
  readonly lane?: LaneView['name'];
  readonly at?: string;
  readonly hasFault?: boolean;
  readonly home?: LaneView['home'];
  readonly usable?: readonly string[];
  readonly doLanesMeet?: boolean;
  readonly announced?: string;
  readonly records?: Readonly<Record<string, Partial<ServerRecord>>>;
};

function choiceIn(situation: Situation): string[] {
  const { lane = 'raft', at = 's1', hasFault = false, home } = situation;
  const { usable = ['s1', 's2', 's3', 's4'], doLanesMeet = false, announced, records = {} } = situation;
  const servers: ServersView = {
    targets: usable.map((name) => ({ name, server: idOf(name), isConfigured: name !== 's4' }) as Spare),
    recordOf: (name) => ({ ...cleanRecord, ...records[name] }),
    doLanesMeet,
    announced: announced && idOf(announced),
    nowMs,
  };
  return chooseServers({ name: lane, server: idOf(at), hasFault, home }, servers).map(({ name }) => name);
}

const meetingAt = (announced: string): Situation => ({ doLanesMeet: true, announced });
const leftS3 = (agoMs: number): Situation => ({ home: { name: 's3', leftAtMs: nowMs - agoMs } });
const withRecord = (name: string, record: Partial<ServerRecord>): Situation => ({ records: { [name]: record } });
const barredFromS2 = withRecord('s2', { noMeetingUntilMs: nowMs + 1 });

const choices: readonly (readonly [string, Situation, readonly string[]])[] = [
  ['a lane without a fault stays', {}, []],
  ['a lane with a fault escapes to the other configured servers', { hasFault: true }, ['s2', 's3']],
  ['a lane escapes to an advertised server if no configured one is usable', { hasFault: true, usable: ['s4'] }, ['s4']],
  ['a lane with a fault stays if no server is usable', { hasFault: true, usable: [] }, []],

  ['a Raft lane meets at the announced server', meetingAt('s2'), ['s2']],
  ['a Raft lane with a fault escapes to the meeting alone', { ...meetingAt('s2'), hasFault: true }, ['s2']],
  ['a Raft lane stays at the meeting', meetingAt('s1'), []],
  ['a client lane does not meet', { ...meetingAt('s2'), lane: 'client' }, []],
  ['an announcement moves no lane where lanes do not meet', { announced: 's2' }, []],
  ['lanes do not meet at an advertised server', meetingAt('s4'), []],
  ['lanes do not meet at an unusable server', { ...meetingAt('s2'), usable: ['s1', 's3'] }, []],
  ['lanes do not meet at a server that has stalled', { ...meetingAt('s2'), ...barredFromS2 }, []],
  [
    'lanes meet there again after the wait',
    { ...meetingAt('s2'), ...withRecord('s2', { noMeetingUntilMs: nowMs }) },
    ['s2'],
  ],
  ['that wait does not prevent an escape', { ...meetingAt('s2'), ...barredFromS2, hasFault: true }, ['s2', 's3']],

  ['a lane returns home after a minute', leftS3(minuteMs), ['s3']],
  ['a lane does not return sooner', leftS3(minuteMs - 1), []],
  ['a lane does not return to an unusable home', { ...leftS3(minuteMs), usable: ['s1', 's2'] }, []],
  ['a lane does not return to an advertised server', { home: { name: 's4', leftAtMs: 0 } }, []],
  [
    'a fault of the home restarts the minute',
    { ...leftS3(minuteMs), ...withRecord('s3', { unusableAtMs: nowMs - 1 }) },
    [],
  ],
  ['a relapse lengthens the wait', { ...leftS3(2 * minuteMs - 1), ...withRecord('s3', { relapses: 1 }) }, []],
  [
    'the wait after a relapse is two minutes',
    { ...leftS3(2 * minuteMs), ...withRecord('s3', { relapses: 1 }) },
    ['s3'],
  ],
  ['the wait is at most an hour', { ...leftS3(60 * minuteMs), ...withRecord('s3', { relapses: 20 }) }, ['s3']],
  ['where lanes meet, none returns from a configured server', { ...leftS3(minuteMs), doLanesMeet: true }, []],
  [
    'where lanes meet, one returns from an advertised server',
    { ...leftS3(minuteMs), doLanesMeet: true, at: 's4' },
    ['s3'],
  ],
  ['the meeting comes before the home', { ...leftS3(minuteMs), ...meetingAt('s2'), at: 's4' }, ['s2']],
];

for (const [fact, situation, expected] of choices) test(fact, (t) => t.deepEqual(choiceIn(situation), expected));

test('a silent server is avoided for five seconds', (t) => {
  const record = afterSilence(cleanRecord, 'client', 0);
  t.deepEqual([isAvoided(cleanRecord, 0), isAvoided(record, 4999), isAvoided(record, 5000)], [false, true, false]);
});

test('a server counts as holding requests for as long as it is avoided after the client lane has left', (t) => {
  const record = afterSilence(cleanRecord, 'client', 0);
  t.true(record.hadRequests);
  t.true(afterSilence(record, 'raft', 4999).hadRequests);
  t.false(afterSilence(record, 'raft', 5000).hadRequests);
});

test('each stall of the Raft lane doubles the wait for a meeting up to five minutes, until a quiet minute', (t) => {
  let record = cleanRecord;
  let stalledAtMs = 0;
  for (const waitSeconds of [5, 10, 20, 40, 80, 160, 300, 300]) {
    record = afterSilence(record, 'raft', stalledAtMs);
    t.is(record.noMeetingUntilMs, stalledAtMs + 1000 * waitSeconds);
    stalledAtMs = record.noMeetingUntilMs + minuteMs - 1;
  }
  t.is(afterSilence(record, 'raft', stalledAtMs + 1).stalls, 1);
  t.like(afterSilence(cleanRecord, 'client', 0), { stalls: 0, noMeetingUntilMs: cleanRecord.noMeetingUntilMs });
});

test('only the first departure after a return is a relapse', (t) => {
  t.is(afterDeparture(cleanRecord).relapses, 0);
  t.is(afterDeparture(afterDeparture({ ...cleanRecord, hasLaneReturned: true })).relapses, 1);
});
