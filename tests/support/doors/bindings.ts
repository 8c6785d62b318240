/**
 * Compares an API's outcome with the model's. The model cannot know the cluster's revisions, contexts and page tokens,
 * so it uses symbolic names for them. A name is bound when its value is first seen, and later calls are sent with the
 * value.
 */
import { futureRevision, type ModelCall, type ModelFields } from './vocabulary.js';

const revisionOptions = ['ifRevision', 'revision', 'hasRevision', 'leaseRevision'];
const tokenFields = ['context', 'next'];

export class Bindings {
  private readonly revisions = new Map([
    [0, 0],
    [futureRevision, futureRevision],
  ]);
  private readonly opaqueTokens = new Map<string, string>();

  tokens(prefix: string): readonly string[] {
    return [...this.opaqueTokens.keys()].filter((name) => name.startsWith(prefix));
  }

  /** The call with the cluster's revisions and tokens. */
  withBoundValues(call: ModelCall): ModelCall {
    const options = Object.entries(call.options).map(([name, value]) => {
      if (revisionOptions.includes(name)) return [name, this.revisions.get(value as number)];
      return [
        name,
        name === 'context' || name === 'afterToken' ? (this.opaqueTokens.get(value as string) ?? value) : value,
      ];
    });
    const deps = call.parts === undefined ? {} : { parts: call.parts.map((part) => this.withBoundValues(part)) };
    return { ...call, options: Object.fromEntries(options), ...deps };
  }

  private isSameRevision(expected: number, actual: unknown): boolean {
    if (!this.revisions.has(expected) && typeof actual === 'number' && actual > 0) this.revisions.set(expected, actual);
    return this.revisions.get(expected) === actual && actual !== undefined;
  }

  private isSameLeaf(name: string, expected: unknown, actual: unknown): boolean {
    if (name === 'revision' && typeof expected === 'number') return this.isSameRevision(expected, actual);
    if (tokenFields.includes(name) && typeof expected === 'string' && typeof actual === 'string') {
      // Only the newest few are used again.
      this.opaqueTokens.delete(expected);
      this.opaqueTokens.set(expected, actual);
      if (this.opaqueTokens.size > 400) this.opaqueTokens.delete(this.opaqueTokens.keys().next().value as string);
      return true;
    }
    // Some APIs omit the value of a deletion, or of a listing of keys, and the rest return an empty one.
    return expected === actual || (name === 'value' && expected === '' && actual === undefined);
  }

  /** The path of the first difference, if any. Fields that the model does not have are not compared. */
  firstDifference(expected: unknown, actual: unknown, omittedFields: readonly string[], path = ''): string | undefined {
    const name = path.slice(path.lastIndexOf('.') + 1);
    if (actual === undefined && omittedFields.some((field) => path.endsWith(`.${field}`))) return undefined;
    if (typeof expected !== 'object' || expected === null)
      return this.isSameLeaf(name, expected, actual) ? undefined : path;
    if ('oneOf' in expected) return (expected.oneOf as unknown[]).includes(actual) ? undefined : path;
    if ('maybe' in expected)
      return actual ? this.firstDifference(expected.maybe, actual, omittedFields, path) : undefined;
    if (typeof actual !== 'object' || actual === null) return path;
    if (Array.isArray(expected) && expected.length !== (actual as unknown[]).length) return `${path}.length`;
    // A result must not be an error or a missing key unless the model predicts that.
    const isMissing = (actual as ModelFields).found === false && !('found' in expected);
    if ('error' in actual !== 'error' in expected || isMissing) return `${path}.${isMissing ? 'found' : 'error'}`;
    for (const [field, value] of Object.entries(expected)) {
      const differingPath = this.firstDifference(
        value,
        (actual as ModelFields)[field],
        omittedFields,
        `${path}.${field}`,
      );
      if (differingPath !== undefined) return differingPath;
    }
    return undefined;
  }
}
