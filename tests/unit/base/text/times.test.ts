/** Goal: points in time are read as people and kvctl write them, and impossible or ambiguous ones are refused. */
import test from '#ava';
import { formatTime, parseTime, parseUpperBoundTime } from '../../../../src/base/text/times.js';
import { fc } from '../../../support/fast-check.js';

const read = (text: string): number => parseTime(text, '--at');
const morning = Date.UTC(2026, 11, 18, 10, 15);

function inZone(zone: string, work: () => void): void {
  const before = process.env.TZ;
  process.env.TZ = zone;
  try {
    work();
  } finally {
    if (before === undefined) delete process.env.TZ;
    else process.env.TZ = before;
  }
}

test('a time with a zone is read in the forms of ISO 8601, date, git, Go and PostgreSQL', (t) => {
  const forms = [
    '2026-12-18T10:15:00Z',
    '2026-12-18t10:15z',
    '2026-12-18T12:15+02:00',
    '2026-12-18T11:15:00+0100',
    '2026-12-18 10:15:00+00:00',
    '2026-12-18 04:45:00 -0530',
    '2026-12-18 11:15:00+01',
    '2026-12-18 10:15 UTC',
    '2026-12-18T10:15:00,000000000+00:00',
    '2026-12-18 11:15:00 +0100 CET',
    ' 2026-12-18 10:15:00Z\n',
    '2026-12-18T10-15-00Z',
    String(morning),
    String(morning / 1000),
    `@${morning / 1000}`,
  ];
  for (const text of forms) t.is(read(text), morning, text);
  t.is(read('2026-12-18T10:15:00.5Z'), morning + 500);
  t.is(read('2026-12-18T10:15:00.123999Z'), morning + 123);
  t.is(read('2028-02-29T24:00:00Z'), Date.UTC(2028, 2, 1));
});

test('a day or time that does not exist is refused, not rolled over', (t) => {
  const days = ['2026-02-30', '2026-02-29', '2100-02-29', '2026-04-31', '2026-13-18', '2026-00-10', '2026-01-00'];
  const times = ['25:00', '24:01', '24:00:01', '10:60', '10:15:60'];
  for (const text of [...days.map((day) => `${day}T10:15`), ...times.map((time) => `2026-12-18T${time}`)]) {
    for (const form of [`${text}Z`, text.replace('T', ' ')]) {
      t.throws(() => read(form), { message: /no such day or time/ }, form);
    }
  }
});

test('a time whose zone is unknown is refused', (t) => {
  for (const zone of ['', '+24:00', '+01:60', '+1', ' CET', 'Z and more']) {
    t.throws(() => read(`2026-12-18T10:15:00${zone}`), { message: /end it with Z, or with an offset/ }, zone);
  }
  for (const text of ['', '2026-12-18', 'yesterday', '20261218', '2026-12-18 10:15 PM']) {
    t.throws(() => read(text), { message: /^--at must be a time such as/ }, text);
  }
});

test('a time with a space and no zone is local, unless daylight saving skips or repeats it', (t) => {
  inZone('Europe/Berlin', () => {
    t.is(formatTime(morning), '2026-12-18 11:15:00');
    t.is(read('2026-12-18 11:15'), morning);
    t.throws(() => read('2026-03-29 02:30:00'), { message: /skips that time/ });
    t.throws(() => read('2026-10-25 02:30:00'), { message: /shows that time twice/ });
    const repeated = [0, 1].map((hour) => formatTime(Date.UTC(2026, 9, 25, hour, 30)));
    t.deepEqual(repeated, ['2026-10-25 02:30:00 +0200', '2026-10-25 02:30:00 +0100']);
  });
});

test('a zone in the form of POSIX is the local zone', (t) => {
  inZone('JST-9', () => {
    t.is(formatTime(morning), '2026-12-18 19:15:00');
    t.is(read('2026-12-18 19:15'), morning);
  });
});

test('every time that kvctl prints is read back, and as an upper bound includes the moment it was printed for', async (t) => {
  const clocksGoBack = {
    UTC: morning,
    'Europe/Berlin': Date.UTC(2026, 9, 25, 1),
    'America/St_Johns': Date.UTC(2026, 10, 1, 4, 30),
    'Australia/Lord_Howe': Date.UTC(2026, 3, 4, 15),
  };
  for (const [zone, changeMs] of Object.entries(clocksGoBack)) {
    const near = fc.integer({ min: changeMs - 7_200_000, max: changeMs + 7_200_000 });
    const property = fc.property(fc.oneof(near, fc.integer({ min: 1e12, max: 4e12 })), (atMs) =>
      inZone(zone, () => {
        const secondMs = atMs - (atMs % 1000);
        t.is(read(formatTime(atMs)), secondMs);
        t.is(parseUpperBoundTime(formatTime(atMs), '--at'), secondMs + 999);
        t.is(parseUpperBoundTime(new Date(atMs).toISOString(), '--at'), atMs);
      }),
    );
    await fc.assert(property);
  }
  t.is(parseUpperBoundTime('2026-12-18T10-15-00Z', '--at'), morning + 999);
  t.is(parseUpperBoundTime('2026-12-18T10:15:00Z', '--at'), morning);
});

test('a day without a time of day, and ten digits that may be a day and an hour, are refused with the cause', (t) => {
  t.throws(() => read('2026-12-26'), { code: 'BAD_REQUEST', message: /the time of day is missing/ });
  t.throws(() => read('2026121810'), { code: 'BAD_REQUEST', message: /write @2026121810 for seconds since 1970/ });
  t.is(read('@2026121810'), 2_026_121_810_000);
  t.is(read('2026991810'), 2_026_991_810_000);
});
