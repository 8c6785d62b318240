/** Judges RocksDB's backlog of compactions. */
import type { CompactionDebt } from './engine.js';

/**
 * A compaction keeps its input files until it has written all their replacements, and the debt includes those inputs. So
 * this share bounds the extra disk space. A small tree may owe more than its share, since one compaction of levels 0 and 1
 * already rewrites more than 256 MiB.
 */
const maxDebtShareOfTree = 1 / 2;
const minDebtLimitBytes = 512 * 1024 * 1024;
/** From 20 files on, RocksDB delays every write (`level0_slowdown_writes_trigger`), also those of other clients. */
const maxLevelZeroFiles = 16;

type TreeShape = {
  /** The bytes that compactions must rewrite until every level is within its target size. */
  readonly pendingBytes: number;
  readonly treeBytes: number;
  readonly levelZeroFiles: number;
};

export const compactionDebtOf = ({ pendingBytes, treeBytes, levelZeroFiles }: TreeShape): CompactionDebt => ({
  bytes: pendingBytes,
  isBehind:
    levelZeroFiles >= maxLevelZeroFiles || pendingBytes > Math.max(minDebtLimitBytes, maxDebtShareOfTree * treeBytes),
});
