/**
 * Compares a released type with today's, part by part. Each break is a path within the type and what is wrong there.
 *
 * Additions are no breaks: members of results, optional members and parameters, overloads, and further variants of a union such as
 * a new error code.
 */
import { ModifierFlags, type ParameterDeclaration } from 'typescript/unstable/ast';
import {
  type Checker,
  type NodeHandle,
  type Signature,
  SignatureKind,
  SymbolFlags,
  type Type,
  TypeFlags,
  type Symbol as TypeSymbol,
  type UnionOrIntersectionType,
} from 'typescript/unstable/sync';

/**
 * The direction in which values of a type flow. `unknown` is for an exported type by itself; the functions that use it
 * are compared as well.
 */
export type Flow = 'toProgram' | 'fromProgram' | 'unknown';

type Breaks = readonly string[];

const opposite = { toProgram: 'fromProgram', fromProgram: 'toProgram', unknown: 'unknown' } as const;

const at = (step: string, breaks: Breaks): Breaks => breaks.map((found) => `${step}${found}`);
const shortest = (all: readonly Breaks[]): Breaks | undefined => [...all].sort((a, b) => a.length - b.length)[0];

const partsOf = memoized((type: UnionOrIntersectionType) => type.getTypes());
const membersOf = (type: Type): readonly Type[] => (type.isUnionType() ? partsOf(type) : [type]);
const isObject = (type: Type): boolean =>
  type.isIntersectionType() ? partsOf(type).every(isObject) : type.isObjectType();
const isClass = (type: Type): boolean =>
  type.isTypeReference() && ((type.getSymbol()?.flags ?? 0) & SymbolFlags.Class) !== 0;
const isOptional = ({ flags }: TypeSymbol): boolean => (flags & SymbolFlags.Optional) !== 0;

/** Declared by the language or by Node, like `Promise` and `Buffer`. The files under comparison end with `.d.mts`. */
const isStandard = (type: Type): boolean =>
  type.isTypeReference() && type.getSymbol()?.declarations[0]?.path.endsWith('.d.mts') !== true;

/** The variants of one union are of the same kind. undefined: the type is no variant, like `null` or `string`. */
function variantKind(type: Type): string | undefined {
  if (type.isStringLiteralType() || type.isNumberLiteralType()) return typeof type.value;
  return isObject(type) ? 'object' : undefined;
}

function isPublic(declaration: NodeHandle | undefined): boolean {
  const { modifierFlags = 0 } = (declaration?.resolve() ?? {}) as { readonly modifierFlags?: number };
  return (modifierFlags & ModifierFlags.NonPublicAccessibilityModifier) === 0;
}

function isRequiredParameter({ valueDeclaration }: TypeSymbol): boolean {
  const declaration = valueDeclaration?.resolve() as ParameterDeclaration | undefined;
  return declaration?.questionToken === undefined && declaration?.dotDotDotToken === undefined;
}

/** The operands of a type that depends on a type parameter or has a brand. */
function operandsOf(type: Type): readonly Type[] | undefined {
  if (type.isConditionalType())
    return [type.getCheckType(), type.getExtendsType(), type.getTrueType(), type.getFalseType()];
  if (type.isIndexedAccessType()) return [type.getObjectType(), type.getIndexType()];
  if (type.isIndexType()) return [type.getTarget()];
  if (type.isSubstitutionType()) return [type.getBaseType()];
  return type.isIntersectionType() ? partsOf(type) : undefined;
}

/** Each declaration of a tuple with labels is a type of its own. */
const areTuplesAlike = (one: Type, other: Type): boolean =>
  one.isTupleType() &&
  other.isTupleType() &&
  one.readonly === other.readonly &&
  String(one.elementFlags) === String(other.elementFlags);

/** Each query is a request to the compiler's process, and the variants of two unions are compared pair by pair. */
function memoized<Key extends object, Value>(query: (key: Key) => Value): (key: Key) => Value {
  const known = new WeakMap<Key, Value>();
  return (key) => {
    if (!known.has(key)) known.set(key, query(key));
    return known.get(key) as Value;
  };
}

export class TypeComparison {
  private readonly known = new Map<string, Breaks>();
  private readonly typeOf = memoized((symbol: TypeSymbol) => this.checker.getTypeOfSymbol(symbol) as Type);
  private readonly textOf = memoized((type: Type) => this.checker.typeToString(type));
  private readonly indexesOf = memoized((type: Type) => this.checker.getIndexInfosOfType(type));
  private readonly propertiesOf = memoized((type: Type) => this.publicPropertiesOf(type));

  constructor(private readonly checker: Checker) {}

  ofSymbols(released: TypeSymbol, present: TypeSymbol, flow: Flow): Breaks {
    return this.ofTypes(this.typeOf(released), this.typeOf(present), flow);
  }

  ofTypes(released: Type, present: Type, flow: Flow): Breaks {
    if (released === present) return [];
    const key = `${released.id} ${present.id} ${flow}`;
    if (!this.known.has(key)) {
      // A type that contains itself meets this entry, and ends the recursion.
      this.known.set(key, []);
      this.known.set(key, this.compare(released, present, flow));
    }
    return this.known.get(key) as Breaks;
  }

  private compare(released: Type, present: Type, flow: Flow): Breaks {
    const isTop = ((released.flags | present.flags) & (TypeFlags.Unknown | TypeFlags.Any)) !== 0;
    if (isTop) return this.ofLeaves(released, present, flow);
    if (released.isUnionType() || present.isUnionType()) return this.ofUnions(released, present, flow);
    if (released.isTypeParameter() && present.isTypeParameter()) {
      return released.getSymbol()?.name === present.getSymbol()?.name ? [] : this.changed(released, present);
    }
    if (released.isTypeReference() && present.isTypeReference()) {
      const [before, now] = [released.getTarget(), present.getTarget()];
      const ofArguments = () =>
        this.ofLists(this.checker.getTypeArguments(released), this.checker.getTypeArguments(present), flow);
      if (before === now || areTuplesAlike(before, now)) return ofArguments();
      // Only the library makes instances of its classes, also those that a program hands back to it.
      if (isClass(released) && isClass(present)) return [...ofArguments(), ...this.ofClasses(before, now)];
    }
    if (isStandard(released) || isStandard(present)) return this.ofLeaves(released, present, flow);
    if (isObject(released) && isObject(present)) return this.ofObjects(released, present, flow);
    const [before, now] = [operandsOf(released), operandsOf(present)];
    const isAlike = before !== undefined && now?.length === before.length && released.flags === present.flags;
    return isAlike ? this.ofLists(before, now, flow) : this.ofLeaves(released, present, flow);
  }

  private changed(released: Type, present: Type): Breaks {
    return [`: was ${this.textOf(released)}, is ${this.textOf(present)}`];
  }

  private ofLeaves(released: Type, present: Type, flow: Flow): Breaks {
    const isAccepted = flow !== 'toProgram' && this.checker.isTypeAssignableTo(released, present);
    const isDelivered = flow !== 'fromProgram' && this.checker.isTypeAssignableTo(present, released);
    return isAccepted || isDelivered ? [] : this.changed(released, present);
  }

  private ofLists(released: readonly Type[], present: readonly Type[], flow: Flow): Breaks {
    return released.flatMap((type, index) => {
      const now = present[index];
      return now === undefined ? [`: lost type argument ${index + 1}`] : this.ofTypes(type, now, flow);
    });
  }

  private ofUnions(released: Type, present: Type, flow: Flow): Breaks {
    const [before, now] = [membersOf(released), membersOf(present)];
    const fits = (one: Type, other: Type): boolean => this.ofTypes(one, other, flow).length === 0;
    if (before.length === now.length && before.every((type, index) => fits(type, now[index] as Type))) return [];
    // A result may stop being undefined, but a program may name each of its variants.
    const needed = flow === 'fromProgram' ? before : before.filter((type) => variantKind(type) !== undefined);
    const lost = needed.filter((type) => !now.includes(type) && !now.some((other) => fits(type, other)));
    if (lost.length > 0) {
      return lost.flatMap((type) => {
        const candidates = isObject(type) ? now.filter(isObject) : [];
        const closest = shortest(candidates.map((other) => this.ofTypes(type, other, flow)));
        return closest ?? [`: lost ${this.textOf(type)}`];
      });
    }
    if (flow === 'fromProgram') return [];
    const isKnown = (type: Type): boolean => before.includes(type) || before.some((other) => fits(other, type));
    if (flow === 'unknown') return now.some(isKnown) ? [] : this.changed(released, present);
    const isNewVariant = (type: Type): boolean =>
      variantKind(type) !== undefined && before.filter((other) => variantKind(other) === variantKind(type)).length > 1;
    return now.every((type) => isKnown(type) || isNewVariant(type)) ? [] : this.changed(released, present);
  }

  private ofClasses(released: Type, present: Type): Breaks {
    const key = `class ${released.id} ${present.id}`;
    // The breaks of a class are listed at its first use only.
    if (this.known.has(key)) return [];
    this.known.set(key, []);
    return this.ofObjects(released, present, 'toProgram');
  }

  /** The compiler's name of a property whose key is a symbol ends with a number that differs between files. */
  private publicPropertiesOf(type: Type): ReadonlyMap<string, TypeSymbol> {
    const visible = this.checker.getPropertiesOfType(type).filter(({ valueDeclaration }) => isPublic(valueDeclaration));
    return new Map(visible.map((property) => [property.name.replace(/@\d+$/, ''), property]));
  }

  private ofObjects(released: Type, present: Type, flow: Flow): Breaks {
    const [before, now] = [this.propertiesOf(released), this.propertiesOf(present)];
    const ofProperties = [...before].flatMap(([name, property]) => {
      const other = now.get(name);
      if (other === undefined) return [`.${name}: removed`];
      if (flow === 'toProgram' && isOptional(other) && !isOptional(property)) return [`.${name}: now optional`];
      return at(`.${name}`, this.ofSymbols(property, other, flow));
    });
    const isNewlyRequired = ([name, property]: readonly [string, TypeSymbol]): boolean =>
      flow === 'fromProgram' &&
      !isOptional(property) &&
      (!before.has(name) || isOptional(before.get(name) as TypeSymbol));
    const indexes = this.indexesOf(present);
    const ofIndexes = this.indexesOf(released).flatMap(({ keyType, valueType }) => {
      const other = indexes.find((index) => index.keyType === keyType);
      return at('[]', other === undefined ? [': removed'] : this.ofTypes(valueType, other.valueType, flow));
    });
    return [
      ...ofProperties,
      ...[...now].filter(isNewlyRequired).map(([name]) => `.${name}: now required`),
      ...ofIndexes,
      ...this.ofOverloads(released, present, SignatureKind.Call, flow),
      ...this.ofOverloads(released, present, SignatureKind.Construct, flow),
    ];
  }

  private ofOverloads(released: Type, present: Type, kind: SignatureKind, flow: Flow): Breaks {
    const signaturesOf = (type: Type) =>
      this.checker.getSignaturesOfType(type, kind).filter(({ declaration }) => isPublic(declaration));
    return signaturesOf(released).flatMap(
      (signature) =>
        shortest(signaturesOf(present).map((other) => this.ofSignatures(signature, other, flow))) ?? ['(): removed'],
    );
  }

  /** `flow` is that of the function: the program calls one that goes to it, and implements one that comes from it. */
  private ofSignatures(released: Signature, present: Signature, flow: Flow): Breaks {
    const [before, now] = [released.getParameters(), present.getParameters()];
    const ofParameters = before.flatMap((parameter, index) => {
      const other = now[index];
      return at(
        `(${parameter.name})`,
        other === undefined ? [': removed'] : this.ofSymbols(parameter, other, opposite[flow]),
      );
    });
    const wasRequired = before.filter(isRequiredParameter).length;
    const added = flow === 'toProgram' ? now.filter(isRequiredParameter).slice(wasRequired) : [];
    const resultOf = (signature: Signature) => this.checker.getReturnTypeOfSignature(signature) as Type;
    const isIgnored = flow === 'toProgram' && (resultOf(released).flags & TypeFlags.Void) !== 0;
    return [
      ...this.ofLists(released.getTypeParameters(), present.getTypeParameters(), flow),
      ...ofParameters,
      ...added.map(({ name }) => `(${name}): now required`),
      ...(isIgnored ? [] : at('()', this.ofTypes(resultOf(released), resultOf(present), flow))),
    ];
  }
}
