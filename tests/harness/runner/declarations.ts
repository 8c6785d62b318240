/**
 * The module that `#ava` resolves to in a suite. It has the forms of `test` that this project uses, and only records
 * the calls.
 */
export type TestDeclaration = {
  readonly kind: 'test' | 'failing' | 'skip' | 'before' | 'after';
  readonly title: string;
  readonly implementation: unknown;
};

export const declarations: TestDeclaration[] = [];

let isTurnOver = false;

/** ava begins to run a file one turn after its first declaration. A suite has the same rule, so that each file also runs alone. */
function record(declaration: TestDeclaration): void {
  if (declarations.length === 0) {
    isTurnOver = false;
    process.nextTick(() => {
      isTurnOver = true;
    });
  }
  if (isTurnOver) throw new Error('A top-level `await` must come before the first test or hook of its file.');
  declarations.push(declaration);
}

const testOf =
  (kind: 'test' | 'failing' | 'skip') =>
  (title: string, implementation: unknown): void => {
    record({ kind, title, implementation });
  };

const hookOf =
  (kind: 'before' | 'after') =>
  (implementation: unknown): void => {
    record({ kind, title: `${kind} hook`, implementation });
  };

const modifiers = { skip: testOf('skip'), failing: testOf('failing') };

export default Object.assign(testOf('test'), {
  ...modifiers,
  serial: Object.assign(testOf('test'), modifiers),
  before: hookOf('before'),
  after: { always: hookOf('after') },
});
