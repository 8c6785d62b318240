/**
 * The node's logger, built on pino: readable lines on a terminal, and JSON lines otherwise. No other file imports pino.
 */
import { pino, stdTimeFunctions } from 'pino';
import { prettyFactory } from 'pino-pretty';
import type { Logger } from '../../base/index.js';
import { LogOutput } from './log-output.js';

export type LoggingOptions = {
  readonly level: string;
  readonly format: 'pretty' | 'json';
  readonly node: string;
};

/** Logging is synchronous: each line is written before its call returns. */
export function buildLogger({ level, format, node }: LoggingOptions, output = new LogOutput()): Logger {
  const prettify = prettyFactory({
    colorize: process.stdout.isTTY,
    translateTime: 'SYS:HH:MM:ss.l',
    ignore: 'pid,hostname',
  });
  const destination = format === 'pretty' ? { write: (line: string) => output.write(prettify(line)) } : output;
  const logger = pino({ level, base: { node }, timestamp: stdTimeFunctions.isoTime }, destination);
  return {
    debug: (fields, message) => logger.debug(fields, message),
    info: (fields, message) => logger.info(fields, message),
    warn: (fields, message) => logger.warn(fields, message),
    error: (fields, message) => logger.error(fields, message),
  };
}
