/**
 * Makes `instanceof` hold across the copies of the library in one process, such as both packages, their two module
 * formats, or a module that is loaded again. The names of the symbols are shared with other releases, and must not change.
 */

const sharedClassKey = Symbol.for('ringraft.sharedClass');
const ordinaryHasInstance = Function.prototype[Symbol.hasInstance];

/** A subclass inherits the check, but keeps the ordinary meaning of `instanceof` unless it is shared too. */
export function shareAcrossCopies(sharedClass: { readonly prototype: object }, name: string): void {
  const brand = Symbol.for(`ringraft.class.${name}`);
  Object.defineProperties(sharedClass.prototype, { [brand]: { value: true }, [sharedClassKey]: { value: true } });
  Object.defineProperty(sharedClass, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      if (this !== sharedClass) return ordinaryHasInstance.call(this, value);
      return typeof value === 'object' && value !== null && brand in value;
    },
  });
}

/** Whether the object's own class is one of the library's, of any copy, and not a program's subclass of one. */
export const hasSharedClass = (object: object): boolean => Object.hasOwn(Object.getPrototypeOf(object), sharedClassKey);
