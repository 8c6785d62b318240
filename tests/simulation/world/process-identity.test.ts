/** Goal: the digest of a run with locks depends neither on the machine nor on the process. */
import test from '#ava';
import { processHolderName } from '../../../src/client/locks/holder-name.js';
import { useFixedProcessIdentity } from './process-identity.js';

test('a lock has the same holder in every run, and the real one afterwards', (t) => {
  const realName = processHolderName();
  const undo = useFixedProcessIdentity();
  const simulatedName = processHolderName();
  undo();
  t.deepEqual([simulatedName, processHolderName()], ['h1 (pid 10000)', realName]);
});
