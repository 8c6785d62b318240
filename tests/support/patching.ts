/**
 * Helpers for mutants and for tests that patch the product. Reach a private member by brackets (`this['cursor']`),
 * which the compiler checks. With `Reflect` or `Object.defineProperty`, a patch does nothing once its member is
 * renamed. These functions cover what an assignment cannot do.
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

/** The type of a member, or `never` if there is none of that name. Unlike `keyof`, this also finds private members. */
type MemberOf<T, Name extends string> = (T & Record<string, never>)[Name];

/** Overwrites a read-only member, which may be private. */
export function setReadonly<T extends object, Name extends string>(
  target: T,
  name: Name,
  value: NoInfer<MemberOf<T, Name>>,
): void {
  redefine(target, name, { value, writable: true });
}

/** Removes a patch from an object, so that the method or getter of its class applies again. */
export function removePatch<T extends object>(target: T, name: keyof T): void {
  Reflect.deleteProperty(target, name);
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
