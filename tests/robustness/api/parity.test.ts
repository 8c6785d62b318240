/**
 * Goal: every API of the product either does what is requested or refuses it, and all APIs agree.
 * Method: random calls with every option, and with misspelt, mistyped and foreign ones, go through each API of one
 * secured cluster. Each outcome and the state after it are compared with a reference model (tests/support/doors). The
 * product's methods and options are compared with the test's own tables, so that a new one fails this test until it is
 * added there.
 */
import t from '#tap';
import { openCluster, runDoors } from '../../support/doors/run.js';
import { surfaceOf } from '../../support/doors/surface.js';
import { problemsOutsideModel } from '../../support/doors/unmodelled.js';
import { testSeed } from '../../support/seed.js';

const opened = await openCluster(testSeed);
t.teardown(() => opened.close());

t.test('the test knows every public method, option, field and command', async (t) => {
  for (const { what, known, actual, isOneWay } of await surfaceOf(opened)) {
    const unknown = [...new Set(actual)].filter((name) => !known.includes(name));
    const gone = isOneWay ? [] : known.filter((name) => !actual.includes(name));
    t.same(
      { unknown, gone, isEmpty: known.length > 0 && actual.length === 0 },
      { unknown: [], gone: [], isEmpty: false },
      what,
    );
  }
});

t.test('calls outside the model refuse unknown, misspelt and mistyped options', async (t) => {
  for (const [call, faults] of await problemsOutsideModel(opened)) t.same(faults, [], call);
});

t.test('every API agrees with the model', async (t) => {
  const steps = await runDoors(opened, { percent: 10, kvctlPercent: 4 });
  for (const [api, count] of steps) t.ok(count > 0, `${api}: ${count} steps`);
});
