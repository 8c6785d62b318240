/**
 * An operator's limit on the feature level of a node. It keeps the way back open where the cluster's setting `level` cannot be given
 * in time, because the nodes of release 0.1 do not know it (docs/operations.md).
 */
import { maxLevelVariable, newestFeatureLevel, RingraftError } from '../../base/index.js';

/** Throws CONFIG for a value that is no level of this version. */
export function maxLevelOf(env: Readonly<Record<string, string | undefined>>): number {
  const text = env[maxLevelVariable];
  if (text === undefined || text === '') return newestFeatureLevel;
  if (/^[1-9]\d*$/.test(text) && Number(text) <= newestFeatureLevel) return Number(text);
  throw new RingraftError(
    'CONFIG',
    `${maxLevelVariable} is a feature level from 1 to ${newestFeatureLevel}, not ${text}`,
  );
}

/** Throws CONFIG where the limit comes too late. */
export function checkMaxLevel(maxLevel: number, directoryLevel: number): void {
  if (directoryLevel <= maxLevel) return;
  const found = `the data directory has feature level ${directoryLevel}, and a level never falls`;
  throw new RingraftError('CONFIG', `${maxLevelVariable} is ${maxLevel}, but ${found}: remove the variable`);
}
