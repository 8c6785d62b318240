/**
 * The module that `#ava` resolves to in a suite. It has the forms of `test` that this project uses, and only records
 * the calls.
 */
export type TestDeclaration = {
  readonly kind: 'test' | 'skip' | 'before' | 'after';
  readonly title: string;
  readonly implementation: unknown;
};

export const declarations: TestDeclaration[] = [];

const testOf =
  (kind: 'test' | 'skip') =>
  (title: string, implementation: unknown): void => {
    declarations.push({ kind, title, implementation });
  };

const hookOf =
  (kind: 'before' | 'after') =>
  (implementation: unknown): void => {
    declarations.push({ kind, title: `${kind} hook`, implementation });
  };

const skip = testOf('skip');

export default Object.assign(testOf('test'), {
  skip,
  serial: Object.assign(testOf('test'), { skip }),
  before: hookOf('before'),
  after: { always: hookOf('after') },
});
