/**
 * Up to which feature level the records of a node's data directory may be. It is marked for a level before the first of its
 * records is in it, so that a program that speaks less refuses the directory instead of misreading it.
 */
import { firstFeatureLevel } from '../../../base/index.js';

export type DirectoryLevel = {
  /** What it is marked for, durably. */
  readonly current: number;
  /** Resolves once it is marked for this level or a greater one. */
  raise(level: number): Promise<void>;
};

/** Of a node whose map never changes, and with it the level. */
export const fixedDirectoryLevel: DirectoryLevel = { current: firstFeatureLevel, raise: () => Promise.resolve() };
