/**
 * Compares a released type with today's, part by part. Each break is a path within the type and what is wrong there.
 *
 * Additions are no breaks: members of results, optional members and parameters, overloads, and further variants of a union such as
 * a new error code.
 */
import { ModifierFlags, type ParameterDeclaration } from 'typescript/ast';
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
} from 'typescript/sync';

/**
 * The direction in which values of a type flow. `unknown` is for an exported type by itself; the functions that use it
 * are compared as well.
 */
export type ValueFlow = 'toProgram' | 'fromProgram' | 'unknown';

type BreakingChanges = readonly string[];

const opposite = { toProgram: 'fromProgram', fromProgram: 'toProgram', unknown: 'unknown' } as const;

const prefixBreaks = (step: string, breaks: BreakingChanges): BreakingChanges =>
  breaks.map((breakText) => `${step}${breakText}`);
const shortest = (candidates: readonly BreakingChanges[]): BreakingChanges | undefined =>
  [...candidates].sort((a, b) => a.length - b.length)[0];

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
  one.isTupleTypeTarget() &&
  other.isTupleTypeTarget() &&
  one.readonly === other.readonly &&
  String(one.elementFlags) === String(other.elementFlags);

/** Each query is a request to the compiler's process, and the variants of two unions are compared pair by pair. */
function memoized<Key extends object, Value>(query: (key: Key) => Value): (key: Key) => Value {
  const cache = new WeakMap<Key, Value>();
  return (key) => {
    if (!cache.has(key)) cache.set(key, query(key));
    return cache.get(key) as Value;
  };
}

export class TypeComparison {
  private readonly cache = new Map<string, BreakingChanges>();
  private readonly typeOf = memoized((symbol: TypeSymbol) => this.checker.getTypeOfSymbol(symbol) as Type);
  private readonly textOf = memoized((type: Type) => this.checker.typeToString(type));
  private readonly indexesOf = memoized((type: Type) => this.checker.getIndexInfosOfType(type));
  private readonly propertiesOf = memoized((type: Type) => this.publicPropertiesOf(type));

  constructor(private readonly checker: Checker) {}

  compareSymbols(released: TypeSymbol, present: TypeSymbol, flow: ValueFlow): BreakingChanges {
    return this.compareTypes(this.typeOf(released), this.typeOf(present), flow);
  }

  compareTypes(released: Type, present: Type, flow: ValueFlow): BreakingChanges {
    if (released === present) return [];
    const key = `${released.id} ${present.id} ${flow}`;
    if (!this.cache.has(key)) {
      // A type that contains itself meets this entry, and ends the recursion.
      this.cache.set(key, []);
      this.cache.set(key, this.compareUncached(released, present, flow));
    }
    return this.cache.get(key) as BreakingChanges;
  }

  private compareUncached(released: Type, present: Type, flow: ValueFlow): BreakingChanges {
    const isTop = ((released.flags | present.flags) & (TypeFlags.Unknown | TypeFlags.Any)) !== 0;
    if (isTop) return this.compareLeaves(released, present, flow);
    if (released.isUnionType() || present.isUnionType()) return this.compareUnions(released, present, flow);
    if (released.isTypeParameter() && present.isTypeParameter()) {
      return released.getSymbol()?.name === present.getSymbol()?.name ? [] : this.changedTypeBreak(released, present);
    }
    if (released.isTypeReference() && present.isTypeReference()) {
      const [releasedSide, presentSide] = [released.getTarget(), present.getTarget()];
      const compareArguments = () =>
        this.compareLists(this.checker.getTypeArguments(released), this.checker.getTypeArguments(present), flow);
      if (releasedSide === presentSide || areTuplesAlike(releasedSide, presentSide)) return compareArguments();
      // Only the library makes instances of its classes, also those that a program hands back to it.
      if (isClass(released) && isClass(present))
        return [...compareArguments(), ...this.compareClasses(releasedSide, presentSide)];
    }
    if (isStandard(released) || isStandard(present)) return this.compareLeaves(released, present, flow);
    if (isObject(released) && isObject(present)) return this.compareObjects(released, present, flow);
    const [releasedSide, presentSide] = [operandsOf(released), operandsOf(present)];
    const isAlike =
      releasedSide !== undefined && presentSide?.length === releasedSide.length && released.flags === present.flags;
    return isAlike ? this.compareLists(releasedSide, presentSide, flow) : this.compareLeaves(released, present, flow);
  }

  private changedTypeBreak(released: Type, present: Type): BreakingChanges {
    return [`: was ${this.textOf(released)}, is ${this.textOf(present)}`];
  }

  private compareLeaves(released: Type, present: Type, flow: ValueFlow): BreakingChanges {
    const isAccepted = flow !== 'toProgram' && this.checker.isTypeAssignableTo(released, present);
    const isDelivered = flow !== 'fromProgram' && this.checker.isTypeAssignableTo(present, released);
    return isAccepted || isDelivered ? [] : this.changedTypeBreak(released, present);
  }

  private compareLists(released: readonly Type[], present: readonly Type[], flow: ValueFlow): BreakingChanges {
    return released.flatMap((type, index) => {
      const presentSide = present[index];
      return presentSide === undefined
        ? [`: lost type argument ${index + 1}`]
        : this.compareTypes(type, presentSide, flow);
    });
  }

  private compareUnions(released: Type, present: Type, flow: ValueFlow): BreakingChanges {
    const [releasedSide, presentSide] = [membersOf(released), membersOf(present)];
    const isCompatible = (one: Type, other: Type): boolean => this.compareTypes(one, other, flow).length === 0;
    if (
      releasedSide.length === presentSide.length &&
      releasedSide.every((type, index) => isCompatible(type, presentSide[index] as Type))
    )
      return [];
    // A result may stop being undefined, but a program may name each of its variants.
    const requiredVariants =
      flow === 'fromProgram' ? releasedSide : releasedSide.filter((type) => variantKind(type) !== undefined);
    const lostVariants = requiredVariants.filter(
      (type) => !presentSide.includes(type) && !presentSide.some((other) => isCompatible(type, other)),
    );
    if (lostVariants.length > 0) {
      return lostVariants.flatMap((type) => {
        const candidates = isObject(type) ? presentSide.filter(isObject) : [];
        const closest = shortest(candidates.map((other) => this.compareTypes(type, other, flow)));
        return closest ?? [`: lost ${this.textOf(type)}`];
      });
    }
    if (flow === 'fromProgram') return [];
    const isKnown = (type: Type): boolean =>
      releasedSide.includes(type) || releasedSide.some((other) => isCompatible(other, type));
    if (flow === 'unknown') return presentSide.some(isKnown) ? [] : this.changedTypeBreak(released, present);
    const isNewVariant = (type: Type): boolean =>
      variantKind(type) !== undefined &&
      releasedSide.filter((other) => variantKind(other) === variantKind(type)).length > 1;
    return presentSide.every((type) => isKnown(type) || isNewVariant(type))
      ? []
      : this.changedTypeBreak(released, present);
  }

  private compareClasses(released: Type, present: Type): BreakingChanges {
    const key = `class ${released.id} ${present.id}`;
    // The breaks of a class are listed at its first use only.
    if (this.cache.has(key)) return [];
    this.cache.set(key, []);
    return this.compareObjects(released, present, 'toProgram');
  }

  /** The compiler's name of a property whose key is a symbol ends with a number that differs between files. */
  private publicPropertiesOf(type: Type): ReadonlyMap<string, TypeSymbol> {
    const publicProperties = this.checker
      .getPropertiesOfType(type)
      .filter(({ valueDeclaration }) => isPublic(valueDeclaration));
    return new Map(publicProperties.map((property) => [property.name.replace(/@\d+$/, ''), property]));
  }

  private compareObjects(released: Type, present: Type, flow: ValueFlow): BreakingChanges {
    const [releasedSide, presentSide] = [this.propertiesOf(released), this.propertiesOf(present)];
    const propertyBreaks = [...releasedSide].flatMap(([name, property]) => {
      const other = presentSide.get(name);
      if (other === undefined) return [`.${name}: removed`];
      if (flow === 'toProgram' && isOptional(other) && !isOptional(property)) return [`.${name}: now optional`];
      return prefixBreaks(`.${name}`, this.compareSymbols(property, other, flow));
    });
    const isNewlyRequired = ([name, property]: readonly [string, TypeSymbol]): boolean =>
      flow === 'fromProgram' &&
      !isOptional(property) &&
      (!releasedSide.has(name) || isOptional(releasedSide.get(name) as TypeSymbol));
    const indexes = this.indexesOf(present);
    const indexBreaks = this.indexesOf(released).flatMap(({ keyType, valueType }) => {
      const other = indexes.find((index) => index.keyType === keyType);
      return prefixBreaks(
        '[]',
        other === undefined ? [': removed'] : this.compareTypes(valueType, other.valueType, flow),
      );
    });
    return [
      ...propertyBreaks,
      ...[...presentSide].filter(isNewlyRequired).map(([name]) => `.${name}: now required`),
      ...indexBreaks,
      ...this.compareOverloads(released, present, SignatureKind.Call, flow),
      ...this.compareOverloads(released, present, SignatureKind.Construct, flow),
    ];
  }

  private compareOverloads(released: Type, present: Type, kind: SignatureKind, flow: ValueFlow): BreakingChanges {
    const signaturesOf = (type: Type) =>
      this.checker.getSignaturesOfType(type, kind).filter(({ declaration }) => isPublic(declaration));
    return signaturesOf(released).flatMap(
      (signature) =>
        shortest(signaturesOf(present).map((other) => this.compareSignatures(signature, other, flow))) ?? [
          '(): removed',
        ],
    );
  }

  /** `flow` is that of the function: the program calls one that goes to it, and implements one that comes from it. */
  private compareSignatures(released: Signature, present: Signature, flow: ValueFlow): BreakingChanges {
    const [releasedSide, presentSide] = [released.getParameters(), present.getParameters()];
    const parameterBreaks = releasedSide.flatMap((parameter, index) => {
      const other = presentSide[index];
      return prefixBreaks(
        `(${parameter.name})`,
        other === undefined ? [': removed'] : this.compareSymbols(parameter, other, opposite[flow]),
      );
    });
    const requiredCount = releasedSide.filter(isRequiredParameter).length;
    const addedParameters = flow === 'toProgram' ? presentSide.filter(isRequiredParameter).slice(requiredCount) : [];
    const resultOf = (signature: Signature) => this.checker.getReturnTypeOfSignature(signature) as Type;
    const isIgnored = flow === 'toProgram' && (resultOf(released).flags & TypeFlags.Void) !== 0;
    return [
      ...this.compareLists(released.getTypeParameters(), present.getTypeParameters(), flow),
      ...parameterBreaks,
      ...addedParameters.map(({ name }) => `(${name}): now required`),
      ...(isIgnored ? [] : prefixBreaks('()', this.compareTypes(resultOf(released), resultOf(present), flow))),
    ];
  }
}
