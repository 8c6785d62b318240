/** Goal: a refusal of older nodes changes how calls are sent only until the nodes may have been upgraded. */
import test from '#ava';
import { seededRandom } from '../../../../src/base/index.js';
import { ApiBucketTarget } from '../../../../src/client/api/bucket-target.js';
import { RequestForms } from '../../../../src/client/api/request-forms.js';
import { maxPipelinedTransactions } from '../../../../src/client/core/index.js';

const newTarget = () => new ApiBucketTarget('kv', 'default', new RequestForms(), seededRandom(1));
const choicesAt = (target: ApiBucketTarget, nowMs: number) => [
  target.isBestEffort(nowMs),
  target.takesMixedBatches(nowMs),
  target.maxTransactionsPerBatch(nowMs),
];
const currentChoices = [false, true, maxPipelinedTransactions];

for (const [name, refuse, fallback] of [
  ['an ordered batch', (target) => target.onOrderedBatchRefused(0), [true, false, maxPipelinedTransactions]],
  ['a long batch', (target) => target.onLongBatchRefused(0), [false, true, 128]],
  ['the order of calls', (target) => target.onCallOrderReported(false, 0), [false, false, maxPipelinedTransactions]],
] as [string, (target: ApiBucketTarget) => void, unknown[]][]) {
  test(`a refusal of ${name} is believed for ten seconds`, (t) => {
    const target = newTarget();
    t.deepEqual(choicesAt(target, 0), currentChoices);
    refuse(target);
    t.deepEqual([choicesAt(target, 9999), choicesAt(target, 10_000)], [fallback, currentChoices]);
  });
}

test('a denied question does not undo the answer that the order of calls is kept', (t) => {
  const target = newTarget();
  target.onCallOrderReported(true, 0);
  target.onCallOrderReported(false, 1);
  t.deepEqual([target.keepsCallOrder, target.takesMixedBatches(2)], [true, true]);
});
