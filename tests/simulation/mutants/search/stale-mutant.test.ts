/** Goal: a programming error in a mutant is never counted as a finding. Method: direct calls. */

import test from '#ava';
import { setReadonly } from '../../../support/patching.js';
import { Violation } from '../../checkers/raft-checks.js';
import { assertNotStale } from './stale-mutant.js';

test('a TypeError or ReferenceError, thrown or reported, fails the search and names the mutant', (t) => {
  for (const error of [new TypeError('no cursor'), new ReferenceError('no cursor')]) {
    const message = `the mutant "m" may be stale: seed 7 ended in ${error.name}: no cursor`;
    t.throws(() => assertNotStale('m', 7, error), { message });
    t.throws(() => assertNotStale('m', 7, { check: error.name, message: error.message }), { message });
  }
});

test('a passing run, a violation and a failed assertion are left to the search', (t) => {
  for (const failure of [undefined, new Violation('watch', 'lost'), { check: 'AssertionError', message: 'gap' }])
    t.notThrows(() => assertNotStale('m', 7, failure));
});

test('a mutant cannot overwrite a member that does not exist', (t) => {
  // @ts-expect-error The compiler refuses it too.
  t.throws(() => setReadonly(new Map(), 'parts', 1), { message: 'Map has no member parts' });
});
