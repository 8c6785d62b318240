/** How far a mirror is in one shard: a record that is written in one entry with the data that it speaks of. */
import { isObject } from '../wire/index.js';

export type Progress = {
  /** Whose write it was, and which: who has heard nothing of a write finds out what became of it. */
  readonly writer: string;
  /** Pages of changes are numbered; this is the newest of which something was written here. */
  readonly page: number;
  /** All that was told up to here is in every shard. undefined: nothing was told yet. */
  readonly since: string | undefined;
  /** Up to here some of it is. */
  readonly told: string | undefined;
  /** All there is is being told. Keys whose revision is not greater than `floor` are of before, unless they are told again. */
  readonly isCopying: boolean;
  /** undefined: nothing of this copy is here. */
  readonly floor: number | undefined;
  /** The bucket follows nobody any more. */
  readonly isEnded?: true;
};

export const endedProgress: Progress = {
  writer: '',
  page: 0,
  since: undefined,
  told: undefined,
  isCopying: false,
  floor: undefined,
  isEnded: true,
};

export const encodeProgress = (progress: Progress): Buffer => Buffer.from(JSON.stringify(progress));

/** undefined: it is none. */
export function decodeProgress(bytes: Buffer): Progress | undefined {
  let found: unknown;
  try {
    found = JSON.parse(bytes.toString());
  } catch {
    return undefined;
  }
  if (!isObject(found) || typeof found.writer !== 'string' || typeof found.page !== 'number') return undefined;
  const { writer, page, since, told, isCopying, floor, isEnded } = found;
  return {
    writer,
    page,
    since: typeof since === 'string' ? since : undefined,
    told: typeof told === 'string' ? told : undefined,
    isCopying: isCopying === true,
    floor: typeof floor === 'number' ? floor : undefined,
    ...(isEnded === true && { isEnded }),
  };
}
