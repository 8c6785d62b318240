/**
 * An operator's limit on a node's feature level. It keeps a rollback possible during a rolling upgrade from release
 * 0.1. The cluster setting `level` cannot be set in time for that, because nodes of that release do not know it
 * (docs/operations.md#upgrading).
 */
import { maxLevelVariable, newestFeatureLevel, RingraftError } from '../../base/index.js';

/** Throws CONFIG if the value is not a feature level of this release. */
export function maxFeatureLevelOf(env: Readonly<Record<string, string | undefined>>): number {
  const text = env[maxLevelVariable];
  if (text === undefined || text === '') return newestFeatureLevel;
  if (/^[1-9]\d*$/.test(text) && Number(text) <= newestFeatureLevel) return Number(text);
  throw new RingraftError(
    'CONFIG',
    `${maxLevelVariable} must be a feature level from 1 to ${newestFeatureLevel}, not ${text}`,
  );
}

/** Throws CONFIG if the data directory is already above the limit. */
export function checkMaxFeatureLevel(maxLevel: number, directoryLevel: number): void {
  if (directoryLevel <= maxLevel) return;
  const levelMessage = `the data directory has feature level ${directoryLevel}, which cannot be lowered`;
  throw new RingraftError('CONFIG', `${maxLevelVariable} is ${maxLevel}, but ${levelMessage}: remove the variable`);
}
