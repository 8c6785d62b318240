/** Goal: each operation that an older node would misread is refused exactly below the level of its feature. */
import test from '#ava';
import { newestFeatureLevel } from '../../../../src/base/index.js';
import { unmetRequirementOf } from '../../../../src/protocol/operations/index.js';
import { type Operation, OperationKind } from '../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../support/builders/put-operation.js';

const levels = Array.from({ length: newestFeatureLevel }, (_, index) => index + 1);

const firstLevelOf = (fields: Partial<Operation>, isLeaderless = false) =>
  levels.find((level) =>
    (['subject', 'purpose'] as const).every(
      (text) => !unmetRequirementOf(putOperation(fields), level, text, isLeaderless),
    ),
  );

test('an operation needs the level of its newest feature', (t) => {
  const table: [Partial<Operation>, number][] = [
    [{}, 1],
    [{ maxOldValueBytes: 1 }, 4],
    [{ kind: OperationKind.Purge }, 6],
    [{ kind: OperationKind.History }, 6],
    [{ kind: OperationKind.RenewLease }, 7],
    [{ lease: Buffer.from('lease') }, 7],
    [{ kind: OperationKind.Decision }, 7],
    [{ kind: OperationKind.Restore, lease: Buffer.from('lease') }, 10],
    [{ kind: OperationKind.TakeOver }, 7],
    [{ kind: OperationKind.RestorePage }, 15],
    [{ kind: OperationKind.Edit }, 15],
    [{ keepsTtl: true }, 15],
    [{ stamp: {} as never }, 16],
    [{ callSequence: 1 }, 16],
    [{ ackedBelow: 1 }, 17],
  ];
  for (const [fields, level] of table) t.is(firstLevelOf(fields), level, JSON.stringify(fields));
});

test('a leaderless bucket ignores a call sequence at every level', (t) => {
  t.is(firstLevelOf({ callSequence: 1 }, true), 1);
});
