/** Goal: a cancelled scope calls each remaining callback once, in order. Method: each callback is removed in turn. */
import test from '#ava';
import { CallScope } from '../../../src/router/call-scope.js';

test('a scope calls the callbacks that were not removed, in the order in which they were added', (t) => {
  for (const names of [['a'], ['a', 'b', 'c']]) {
    for (const removedName of [...names, 'none']) {
      const scope = new CallScope();
      const called: string[] = [];
      const callbacks = new Map(names.map((name) => [name, () => called.push(name)]));
      for (const callback of callbacks.values()) scope.addCancelCallback(callback);
      scope.removeCancelCallback(callbacks.get(removedName) ?? (() => {}));
      scope.addCancelCallback(() => scope.addCancelCallback(() => called.push('late')));
      scope.cancel();
      scope.cancel();
      t.deepEqual(called, [...names.filter((name) => name !== removedName), 'late']);
    }
  }
});
