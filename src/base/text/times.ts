/** Parses and formats timestamps. A date or time that does not exist is refused, never rolled over. */
import { RingraftError } from '../index.js';

const minuteMs = 60_000;
const dayMs = 86_400_000;

/** How far the local clock is ahead of UTC at that moment. */
const localOffsetMs = (atMs: number): number => -new Date(atMs).getTimezoneOffset() * minuteMs;

/**
 * Returns the instants at which the local clock reads `clockMs`, a clock reading that is encoded as if it were UTC. A
 * reading that daylight saving time skips has no instant, and one that it repeats has two.
 */
function localMoments(clockMs: number): readonly number[] {
  const offsets = new Set([clockMs - dayMs, clockMs + dayMs].map(localOffsetMs));
  return [...offsets].map((offset) => clockMs - offset).filter((atMs) => atMs + localOffsetMs(atMs) === clockMs);
}

/**
 * Formats as `2026-07-31 14:02:11` in the local zone. In the hour that repeats when daylight saving time ends, the
 * offset is appended: ` +0200`.
 */
export function formatTime(wallMs: number): string {
  const atMs = Math.floor(wallMs);
  const offsetMs = localOffsetMs(atMs);
  const clock = new Date(atMs + offsetMs).toISOString().slice(0, 19).replace('T', ' ');
  if (localMoments(atMs + offsetMs).length === 1) return clock;
  const offset = new Date(Math.abs(offsetMs)).toISOString().slice(11, 16).replace(':', '');
  return `${clock} ${offsetMs < 0 ? '-' : '+'}${offset}`;
}

/** A date, `T` or a space, hours and minutes, and optionally seconds with a fraction, and a zone. */
const dateAndTime = /^(\d{4}-\d\d-\d\d)(T| +)(\d\d:\d\d)(?::(\d\d)(?:[.,](\d+))?)? *(.*)$/i;
/** Go prints the name of the zone after its offset. */
const numericZone = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?(?: [A-Z]{3,5})?$/;
/** Milliseconds since 1970, as in JSON output, or seconds, as `date +%s` prints them. */
const epochTime = /^@?(?:(\d{13})|(\d{10}))$/;
/** Ten digits as `date +%Y%m%d%H` prints them. As seconds they would be a time after 2032. */
const dayAndHour = /^20\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])([01]\d|2[0-3])$/;
/** The id of a backup: a time with dashes for its colons. */
const timeInName = /^(\d{4}-\d\d-\d\dT\d\d)-(\d\d)-(\d\dZ)$/;

/** Converts a clock reading to milliseconds as if it were UTC. Returns undefined if there is no such day or time. */
function clockMsOf(day: string, time: string, fraction: string): number | undefined {
  const dayStartMs = Date.parse(`${day}T00:00:00Z`);
  // `Date.parse` accepts days up to 31 in every month.
  if (Number.isNaN(dayStartMs) || !new Date(dayStartMs).toISOString().startsWith(day)) return undefined;
  // `Date.parse` accepts 24:00 as the end of the day, as ISO 8601 does, and refuses every other time that is out of
  // range.
  const clockMs = Date.parse(`${day}T${time}.${fraction.padEnd(3, '0').slice(0, 3)}Z`);
  return Number.isNaN(clockMs) ? undefined : clockMs;
}

function offsetMsOf(zone: string): number | undefined {
  if (/^(Z|UTC|GMT)$/i.test(zone)) return 0;
  const [, sign, hours, minutes = '0'] = numericZone.exec(zone) ?? [];
  return sign === undefined ? undefined : (sign === '-' ? -1 : 1) * (60 * Number(hours) + Number(minutes)) * minuteMs;
}

/**
 * Parses a time to milliseconds since 1970. Without a zone, `2026-07-31 14:02` is local time, as `formatTime` prints
 * it, and `2026-07-31T14:02` is refused as ambiguous: many programs write UTC that way, but ISO 8601 says that it is
 * local.
 */
export function parseTime(text: string, what: string): number {
  const refused = (why: string): RingraftError =>
    new RingraftError('BAD_REQUEST', `${what} must be a time such as 2026-12-18T10:15:00Z, not ${text}${why}`);
  const given = text.trim().replace(timeInName, '$1:$2:$3');
  if (dayAndHour.test(given)) throw refused(`: it may be a day and an hour; write @${given} for seconds since 1970`);
  const [, epochMs, epochSeconds] = epochTime.exec(given) ?? [];
  if (epochMs !== undefined) return Number(epochMs);
  if (epochSeconds !== undefined) return 1000 * Number(epochSeconds);

  const [, day, separator = '', minute, second = '00', fraction = '', zone = ''] = dateAndTime.exec(given) ?? [];
  if (day === undefined) throw refused(/^\d{4}-\d\d-\d\d$/.test(given) ? ': the time of day is missing' : '');
  const clockMs = clockMsOf(day, `${minute}:${second}`, fraction);
  if (clockMs === undefined) throw refused(': there is no such day or time of day');
  const offsetMs = offsetMsOf(zone);
  if (offsetMs !== undefined) return clockMs - offsetMs;
  if (zone !== '' || !separator.startsWith(' ')) throw refused(': end it with Z, or with an offset such as +0100');

  const [atMs, another] = localMoments(clockMs);
  if (atMs === undefined) throw refused(': the local clock skips that time');
  if (another !== undefined) throw refused(': the local clock shows that time twice, so add an offset such as +0100');
  return atMs;
}

/**
 * Parses a time that is an inclusive upper bound. kvctl prints times without milliseconds, so a time in kvctl's format
 * stands for the end of that second. Otherwise the time printed for a backup would lie just before that backup.
 */
export function parseLatestTime(text: string, what: string): number {
  const atMs = parseTime(text, what);
  const given = text.trim();
  return given === formatTime(atMs) || timeInName.test(given) ? atMs + 999 : atMs;
}
