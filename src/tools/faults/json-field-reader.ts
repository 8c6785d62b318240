/** A validating reader for JSON from another process. An error names the path of the unexpected value. */
import { type ErrorCode, RingraftError } from '../../base/index.js';

export class JsonFieldReader {
  /** `errorCode` is the error code to throw, which depends on the input: a request, or a configuration. */
  constructor(
    private readonly value: unknown,
    private readonly path: string,
    private readonly errorCode: ErrorCode,
  ) {}

  get isPresent(): boolean {
    return this.value !== undefined;
  }

  field(name: string): JsonFieldReader {
    const { value } = this;
    if (typeof value !== 'object' || value === null || Array.isArray(value)) throw this.typeMismatchError('an object');
    const field = Object.hasOwn(value, name) ? (value as Readonly<Record<string, unknown>>)[name] : undefined;
    return new JsonFieldReader(field, `${this.path}.${name}`, this.errorCode);
  }

  items<T>(read: (item: JsonFieldReader) => T): readonly T[] {
    if (!Array.isArray(this.value)) throw this.typeMismatchError('an array');
    return this.value.map((item, index) => read(new JsonFieldReader(item, `${this.path}[${index}]`, this.errorCode)));
  }

  optional<T>(read: (reader: JsonFieldReader) => T): T | undefined {
    return this.isPresent ? read(this) : undefined;
  }

  text(): string {
    if (typeof this.value !== 'string' || this.value === '') throw this.typeMismatchError('a non-empty string');
    return this.value;
  }

  number(): number {
    if (typeof this.value !== 'number' || !Number.isFinite(this.value)) throw this.typeMismatchError('a number');
    return this.value;
  }

  port(): number {
    const port = this.number();
    if (!Number.isInteger(port) || port < 1 || port > 65_535) throw this.typeMismatchError('a port');
    return port;
  }

  boolean(): boolean {
    if (typeof this.value !== 'boolean') throw this.typeMismatchError('true or false');
    return this.value;
  }

  oneOf<T extends string>(allowed: readonly T[]): T {
    const match = allowed.find((candidate) => candidate === this.value);
    if (match === undefined) throw this.typeMismatchError(allowed.join(' or '));
    return match;
  }

  private typeMismatchError(expected: string): RingraftError {
    return new RingraftError(this.errorCode, `${this.path}: must be ${expected}`);
  }
}
