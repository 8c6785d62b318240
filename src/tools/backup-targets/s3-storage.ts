/** Backup storage in an S3-compatible bucket, under a prefix. The first operation loads the SDK. */
import type { Clock } from '../../base/index.js';
import { type S3Location, s3UrlOf } from './s3-location.js';
import type { S3Objects } from './s3-objects.js';
import { assertValidFileName, type FileSizes, isValidFileName, type Storage } from './storage.js';

export class S3Storage implements Storage {
  readonly displayPath: string;
  private objectsPromise: Promise<S3Objects> | undefined;

  constructor(
    private readonly location: S3Location,
    private readonly clock: Clock,
  ) {
    this.displayPath = s3UrlOf(location);
  }

  private objects(): Promise<S3Objects> {
    this.objectsPromise ??= import('./s3-objects.js').then(({ S3Objects }) =>
      S3Objects.open(this.location, this.clock),
    );
    return this.objectsPromise;
  }

  private keyOf(name: string): string {
    assertValidFileName(name);
    return this.location.prefix + name;
  }

  async put(name: string, bytes: Buffer): Promise<void> {
    return (await this.objects()).put(this.keyOf(name), bytes);
  }

  async get(name: string): Promise<Buffer | undefined> {
    return (await this.objects()).get(this.keyOf(name));
  }

  async delete(name: string): Promise<void> {
    return (await this.objects()).delete(this.keyOf(name));
  }

  async list(prefix: string): Promise<readonly string[]> {
    return [...(await this.sizes(prefix)).keys()];
  }

  async sizes(prefix: string): Promise<FileSizes> {
    const folder = this.location.prefix;
    const sizes = await (await this.objects()).sizes(folder + prefix);
    const names = [...sizes.keys()].map((key) => key.slice(folder.length));
    return new Map(
      names
        .filter(isValidFileName)
        .sort()
        .map((name) => [name, sizes.get(folder + name)]),
    );
  }
}
