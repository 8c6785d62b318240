/// <reference types="node" />
/** Finds and starts Chromium for the tests of the console. */
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type Browser, chromium } from 'playwright-core';

function findBrowser(): string | undefined {
  const names = ['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable'];
  const directories = (process.env.PATH ?? '').split(delimiter);
  const paths = directories.flatMap((directory) => names.map((name) => join(directory, name)));
  return [process.env.CHROME_BIN ?? '', ...paths].find((path) => {
    try {
      accessSync(path, constants.X_OK);
      return path !== '';
    } catch {
      return false;
    }
  });
}

export const executablePath = findBrowser();

/** Without these flags Chromium contacts its vendor's servers. */
const args = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--disable-quic'];

export const launchBrowser = (): Promise<Browser> =>
  chromium.launch({ executablePath: executablePath as string, args });
