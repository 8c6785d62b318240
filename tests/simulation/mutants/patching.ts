/**
 * Helpers for mutants. A mutant reaches a private member by brackets (`this['cursor']`), which the compiler checks.
 * These functions cover what an assignment cannot do.
 */

export type Undo = () => void;

function redefine(target: object, name: PropertyKey, descriptor: PropertyDescriptor): void {
  // A ReferenceError, so that no search takes it for a finding.
  if (!(name in target)) throw new ReferenceError(`${target.constructor.name} has no member ${String(name)}`);
  Object.defineProperty(target, name, { ...descriptor, configurable: true });
}

/** Replaces a public getter. */
export function setGetter<T extends object, K extends keyof T>(target: T, name: K, get: (this: T) => T[K]): void {
  redefine(target, name, { get });
}

/** Overwrites a read-only field. The compiler cannot check a private name here, so also read it by brackets. */
export function setReadonly(target: object, name: string, value: unknown): void {
  redefine(target, name, { value, writable: true });
}

/** Runs `mutate`, and returns a function that restores the methods of the classes. */
export function undoable(classes: readonly { readonly prototype: object }[], mutate: () => void): Undo {
  const savedDescriptors = classes.map(
    ({ prototype }) => [prototype, Object.getOwnPropertyDescriptors(prototype)] as const,
  );
  mutate();
  return () => {
    for (const [prototype, members] of savedDescriptors) Object.defineProperties(prototype, members);
  };
}
