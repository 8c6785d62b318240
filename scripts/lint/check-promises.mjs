#!/usr/bin/env node
// Finds floating promises: statements that drop a promise, so that nothing waits for it or handles its rejection. It
// prints each, and exits with code 1 if there is one. The types are the compiler's. Biome's `noFloatingPromises` infers
// its own, which takes minutes for this project.
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { SyntaxKind } from 'typescript/ast';
import { API, TypeFlags } from 'typescript/sync';

const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..');

const shortCircuitOperators = [
  SyntaxKind.AmpersandAmpersandToken,
  SyntaxKind.BarBarToken,
  SyntaxKind.QuestionQuestionToken,
  SyntaxKind.CommaToken,
];

function isHandled(node) {
  if (node.kind !== SyntaxKind.CallExpression) return false;
  const callee = node.expression;
  const name = callee.kind === SyntaxKind.Identifier ? callee.text : callee.name?.text;
  // tap and node:test wait for their own tests.
  if (name === 'test') return true;
  if (name === 'finally') return isHandled(callee.expression);
  return (name === 'catch' && node.arguments.length > 0) || (name === 'then' && node.arguments.length > 1);
}

/** The parts of a statement's expression whose value is dropped. */
function droppedValues(node) {
  switch (node.kind) {
    case SyntaxKind.ParenthesizedExpression:
      return droppedValues(node.expression);
    case SyntaxKind.ConditionalExpression:
      return [node.whenTrue, node.whenFalse].flatMap(droppedValues);
    case SyntaxKind.BinaryExpression:
      return shortCircuitOperators.includes(node.operatorToken.kind)
        ? [node.left, node.right].flatMap(droppedValues)
        : [];
    default:
      return isHandled(node) ? [] : [node];
  }
}

function droppedValuesIn(file) {
  const values = [];
  const visit = (node) => {
    if (node.kind === SyntaxKind.ExpressionStatement) values.push(...droppedValues(node.expression));
    node.forEachChild(visit);
  };
  visit(file);
  return values;
}

/** Returns a test of whether a type may be a promise, or an array of promises. */
function promiseTest(checker) {
  const verdicts = new Map();
  const decide = (type) => {
    if (type.isUnionType()) return type.getTypes().some(holdsPromise);
    if ((type.flags & (TypeFlags.Object | TypeFlags.Intersection | TypeFlags.TypeParameter)) === 0) return false;
    if (checker.getPropertyOfType(checker.getApparentType(type), 'then') !== undefined) return true;
    return (
      (checker.isArrayType(type) || checker.isTupleType(type)) && checker.getTypeArguments(type).some(holdsPromise)
    );
  };
  const holdsPromise = (type) => {
    // The first entry ends the recursion of a type that contains itself.
    if (!verdicts.has(type.id)) verdicts.set(type.id, false).set(type.id, decide(type));
    return verdicts.get(type.id);
  };
  return holdsPromise;
}

/** Returns `path:line` of each floating promise in the files that a configuration of the compiler includes. */
export function floatingPromises(configPath) {
  const api = new API({ cwd: dirname(configPath) });
  try {
    const { program, checker } = api.createSnapshot({ openProjects: [configPath] }).getConfiguredProject(configPath);
    const holdsPromise = promiseTest(checker);
    return program.getRootFileNames().flatMap((path) => {
      const file = program.getSourceFile(path);
      const values = droppedValuesIn(file);
      const types = checker.getTypeAtLocation(values);
      const lineOf = (node) => file.getLineAndCharacterOfPosition(node.getStart()).line + 1;
      return values
        .filter((_, at) => holdsPromise(types[at]))
        .map((node) => `${relative(dirname(configPath), path)}:${lineOf(node)}`);
    });
  } finally {
    api.close();
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const places = floatingPromises(join(root, 'scripts/lint/tsconfig.promises.json'));
  for (const place of places) console.error(`${place}: floating promise: await it, catch its error, or write \`void\``);
  console.log(`promises: ${places.length} floating`);
  process.exitCode = places.length === 0 ? 0 : 1;
}
