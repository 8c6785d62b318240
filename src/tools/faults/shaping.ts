/** Combines the effects of all active faults on one link. Pure. */
import { RingraftError } from '../../base/index.js';
import type { Link, LinkEffect, LinkFault } from './types.js';

/** A `LinkEffect` with every property filled in. */
export type LinkShape = {
  readonly cut: boolean;
  readonly delayMs: number;
  readonly jitterMs: number;
  readonly lossShare: number;
  /** Infinity means unlimited. */
  readonly bytesPerSecond: number;
};

/** A link without faults. */
export const unshaped: LinkShape = {
  cut: false,
  delayMs: 0,
  jitterMs: 0,
  lossShare: 0,
  bytesPerSecond: Number.POSITIVE_INFINITY,
};

/**
 * A link is cut if any effect cuts it. Delays and jitters add up, losses are independent, and the lowest rate applies.
 */
export function combineEffects(effects: readonly LinkEffect[]): LinkShape {
  const combined = effects.reduce<LinkShape>(
    (shape, effect) => ({
      cut: shape.cut || effect.cut === true,
      delayMs: shape.delayMs + (effect.delayMs ?? 0),
      jitterMs: shape.jitterMs + (effect.jitterMs ?? 0),
      lossShare: 1 - (1 - shape.lossShare) * (1 - (effect.lossShare ?? 0)),
      bytesPerSecond: Math.min(shape.bytesPerSecond, effect.bytesPerSecond ?? Number.POSITIVE_INFINITY),
    }),
    unshaped,
  );
  // A loss of 100 % is treated as a cut.
  return { ...combined, cut: combined.cut || combined.lossShare >= 1 };
}

export const isSameLink = (a: Link, b: Link): boolean => a.from === b.from && a.to === b.to;

export const shapeOf = (link: Link, faults: readonly LinkFault[]): LinkShape =>
  combineEffects(
    faults.flatMap(({ effects }) =>
      effects.filter((linkEffect) => isSameLink(linkEffect, link)).map(({ effect }) => effect),
    ),
  );

export const isUnshaped = ({ cut, delayMs, jitterMs, lossShare, bytesPerSecond }: LinkShape): boolean =>
  !cut && delayMs === 0 && jitterMs === 0 && lossShare === 0 && bytesPerSecond === Number.POSITIVE_INFINITY;

export const isSameShape = (a: LinkShape, b: LinkShape): boolean =>
  a.cut === b.cut &&
  a.delayMs === b.delayMs &&
  a.jitterMs === b.jitterMs &&
  a.lossShare === b.lossShare &&
  a.bytesPerSecond === b.bytesPerSecond;

/** One day. A longer delay is probably a mistake in the unit. */
const maxDelayMs = 86_400_000;

function checkNumber(name: string, value: number | undefined, min: number, max: number): void {
  if (value === undefined || (Number.isFinite(value) && value >= min && value <= max)) return;
  throw new RingraftError('BAD_REQUEST', `${name} must be from ${min} to ${max}, not ${value}`);
}

/** Throws BAD_REQUEST if a value is out of range. */
export function checkEffect({ delayMs, jitterMs, lossShare, bytesPerSecond }: LinkEffect): void {
  checkNumber('delayMs', delayMs, 0, maxDelayMs);
  checkNumber('jitterMs', jitterMs, 0, maxDelayMs);
  checkNumber('lossShare', lossShare, 0, 1);
  checkNumber('bytesPerSecond', bytesPerSecond, 1, Number.MAX_SAFE_INTEGER);
}
