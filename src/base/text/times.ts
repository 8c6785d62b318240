/** Parses and formats timestamps. A date or time that does not exist is refused, never rolled over. */
import { RingraftError } from '../index.js';

const minuteMs = 60_000;

/** For a fixed offset in the form of POSIX, such as TZ=JST-9, Temporal reports UTC, and only Date knows the offset. */
const localZone = (): string =>
  Temporal.Now.timeZoneId().replace(/^UTC$/, () => new Date().toTimeString().slice(12, 17));

const timeIn = (zone: string, timeMs: number): Temporal.ZonedDateTime =>
  Temporal.Instant.fromEpochMilliseconds(timeMs).toZonedDateTimeISO(zone);

/** Returns undefined for a reading of the local clock that daylight saving time skips or repeats. */
function localTimeMs(clockReading: Temporal.PlainDateTime): number | undefined {
  try {
    return clockReading.toZonedDateTime(localZone(), { disambiguation: 'reject' }).epochMilliseconds;
  } catch {
    return undefined;
  }
}

/**
 * Formats as `2026-07-31 14:02:11` in the local zone. In the hour that repeats when daylight saving time ends, the
 * offset is appended: ` +0200`.
 */
export function formatTime(wallMs: number): string {
  const time = timeIn(localZone(), Math.floor(wallMs));
  const clockReading = time.toPlainDateTime();
  const text = clockReading.toString({ smallestUnit: 'second' }).replace('T', ' ');
  return localTimeMs(clockReading) === undefined ? `${text} ${time.offset.replace(':', '')}` : text;
}

/** A date, `T` or a space, hours and minutes, and optionally seconds with a fraction, and a zone. */
const dateTimePattern = /^(\d{4}-\d\d-\d\d)(T| +)(\d\d:\d\d)(?::(\d\d)(?:[.,](\d+))?)? *(.*)$/i;
/** Go prints the name of the zone after its offset. */
const numericZonePattern = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?(?: [A-Z]{3,5})?$/;
/** Milliseconds since 1970, as in JSON output, or seconds, as `date +%s` prints them. */
const epochTimePattern = /^@?(?:(\d{13})|(\d{10}))$/;
/** Ten digits as `date +%Y%m%d%H` prints them. As seconds they would be a time after 2032. */
const dayAndHourPattern = /^20\d\d(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])([01]\d|2[0-3])$/;
/** The id of a backup: a time with dashes for its colons. */
const backupIdPattern = /^(\d{4}-\d\d-\d\dT\d\d)-(\d\d)-(\d\dZ)$/;

/** Converts a clock reading to milliseconds as if it were UTC. Returns undefined if there is no such day or time. */
function clockReadingAsUtcMs(day: string, time: string, fraction: string): number | undefined {
  const dayStartMs = Date.parse(`${day}T00:00:00Z`);
  // `Date.parse` accepts days up to 31 in every month.
  if (Number.isNaN(dayStartMs) || !new Date(dayStartMs).toISOString().startsWith(day)) return undefined;
  // `Date.parse` accepts 24:00 as the end of the day, as ISO 8601 does, and refuses every other time that is out of
  // range.
  const clockReadingMs = Date.parse(`${day}T${time}.${fraction.padEnd(3, '0').slice(0, 3)}Z`);
  return Number.isNaN(clockReadingMs) ? undefined : clockReadingMs;
}

function offsetMsOf(zone: string): number | undefined {
  if (/^(Z|UTC|GMT)$/i.test(zone)) return 0;
  const [, sign, hours, minutes = '0'] = numericZonePattern.exec(zone) ?? [];
  return sign === undefined ? undefined : (sign === '-' ? -1 : 1) * (60 * Number(hours) + Number(minutes)) * minuteMs;
}

/**
 * Parses a time to milliseconds since 1970. Without a zone, `2026-07-31 14:02` is local time, as `formatTime` prints
 * it, and `2026-07-31T14:02` is refused as ambiguous: many programs write UTC that way, but ISO 8601 says that it is
 * local.
 */
export function parseTime(text: string, label: string): number {
  const invalidTimeError = (reason: string): RingraftError =>
    new RingraftError('BAD_REQUEST', `${label} must be a time such as 2026-12-18T10:15:00Z, not ${text}${reason}`);
  const trimmedText = text.trim().replace(backupIdPattern, '$1:$2:$3');
  if (dayAndHourPattern.test(trimmedText))
    throw invalidTimeError(`: it may be a day and an hour; write @${trimmedText} for seconds since 1970`);
  const [, epochMs, epochSeconds] = epochTimePattern.exec(trimmedText) ?? [];
  if (epochMs !== undefined) return Number(epochMs);
  if (epochSeconds !== undefined) return 1000 * Number(epochSeconds);

  const [, day, separator = '', hourAndMinute, second = '00', fraction = '', zone = ''] =
    dateTimePattern.exec(trimmedText) ?? [];
  if (day === undefined)
    throw invalidTimeError(/^\d{4}-\d\d-\d\d$/.test(trimmedText) ? ': the time of day is missing' : '');
  const clockReadingMs = clockReadingAsUtcMs(day, `${hourAndMinute}:${second}`, fraction);
  if (clockReadingMs === undefined) throw invalidTimeError(': there is no such day or time of day');
  const offsetMs = offsetMsOf(zone);
  if (offsetMs !== undefined) return clockReadingMs - offsetMs;
  if (zone !== '' || !separator.startsWith(' '))
    throw invalidTimeError(': end it with Z, or with an offset such as +0100');

  const clockReading = timeIn('UTC', clockReadingMs).toPlainDateTime();
  const timeMs = localTimeMs(clockReading);
  if (timeMs !== undefined) return timeMs;
  const isSkipped = !clockReading.equals(clockReading.toZonedDateTime(localZone()));
  throw invalidTimeError(
    isSkipped
      ? ': the local clock skips that time'
      : ': the local clock shows that time twice, so add an offset such as +0100',
  );
}

/**
 * Parses a time that is an inclusive upper bound. kvctl prints times without milliseconds, so a time in kvctl's format
 * stands for the end of that second. Otherwise the time printed for a backup would lie just before that backup.
 */
export function parseUpperBoundTime(text: string, label: string): number {
  const timeMs = parseTime(text, label);
  const trimmedText = text.trim();
  return trimmedText === formatTime(timeMs) || backupIdPattern.test(trimmedText) ? timeMs + 999 : timeMs;
}
