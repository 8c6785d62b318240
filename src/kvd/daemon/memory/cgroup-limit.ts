/**
 * Finds the memory limit that a process inherits from the cgroups above its own, such as a systemd slice or an ECS task.
 * `process.constrainedMemory` reads only the process's own cgroup.
 */
import { readFileSync } from 'node:fs';
import { lowest } from '../../../base/index.js';

/** Returns an empty string if the file cannot be read. */
type ReadText = (path: string) => string;

const cgroupMountPath = '/sys/fs/cgroup';

function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** A cgroup's path and those of its ancestors. A container may see only some of them, under the root's path. */
function withAncestors(path: string): readonly string[] {
  const names = path.split('/').filter((name) => name !== '');
  return ['', ...names.map((_, index) => `/${names.slice(0, index + 1).join('/')}`)];
}

function readLimitTexts(readFileText: ReadText): readonly (string | undefined)[] {
  const cgroups = readFileText('/proc/self/cgroup');
  const cgroupV1Path = /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(.*)$/m.exec(cgroups)?.[1];
  if (cgroupV1Path !== undefined) {
    return withAncestors(cgroupV1Path).map(
      (path) =>
        /^hierarchical_memory_limit (\d+)$/m.exec(readFileText(`${cgroupMountPath}/memory${path}/memory.stat`))?.[1],
    );
  }
  const paths = withAncestors(/^0::(.*)$/m.exec(cgroups)?.[1] ?? '');
  return paths.flatMap((path) => [
    readFileText(`${cgroupMountPath}${path}/memory.max`),
    readFileText(`${cgroupMountPath}${path}/memory.high`),
  ]);
}

/** The lowest limit of the process's cgroup and its ancestors. Infinite or huge if there is none. */
export const lowestCgroupLimit = (readFileText: ReadText = readText): number =>
  lowest(readLimitTexts(readFileText).map((text) => Number(text) || Number.POSITIVE_INFINITY));
