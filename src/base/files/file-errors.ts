/** Recognizes errors of the file system, whichever layer reports them. */
import { constants } from 'node:os';

/** Whether a file system error means "no such file or directory". */
export const isFileNotFound = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ENOENT';

/** The engines report only the text of `strerror`. That of EDQUOT begins differently in glibc, musl and macOS. */
const diskFullMessagePattern = /no space left|quota exceeded/i;

/** Whether the error, or one of its causes, says that the disk is full or that a disk quota is used up. */
export function isDiskFullError(error: unknown): boolean {
  for (let currentError = error; currentError instanceof Error; currentError = currentError.cause) {
    const { code, errno, message } = currentError as NodeJS.ErrnoException;
    // Node.js has no `code` for EDQUOT, and describes it as an unknown error.
    if (errno === -constants.errno.EDQUOT) return true;
    if (code === 'DISK_FULL' || code === 'ENOSPC' || diskFullMessagePattern.test(message)) return true;
  }
  return false;
}

/** The texts of EMFILE and ENFILE in Node.js, glibc and musl. The engines report only text, and wrappers repeat it. */
const fileLimitMessagePattern = /\bE[MN]FILE[:)]|too many open files|no file descriptors available/i;

/** Whether the error or its text says that the process or the system may open no more files. The disk is not at fault. */
export const isFileLimitError = (error: unknown): boolean =>
  error instanceof Error
    ? fileLimitMessagePattern.test(error.message) || isFileLimitError(error.cause)
    : typeof error === 'string' && fileLimitMessagePattern.test(error);

export const fileLimitAdvice = 'raise the limit on open files (ulimit -n, or fs.file-max for the whole system)';

/** The advice for a failed file operation: `diskAdvice`, unless the disk is not at fault. */
export const fileErrorAdvice = (error: unknown, diskAdvice: string): string =>
  isFileLimitError(error) ? fileLimitAdvice : diskAdvice;
