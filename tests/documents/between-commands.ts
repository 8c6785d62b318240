/**
 * What the test does between the commands of a page, so that the page need not show it. A reader takes seconds to go on
 * to the next command, in which the cluster notices a fault. The test waits for that state instead. A few steps check a
 * statement for which the page has no example.
 */

export type HiddenStep = {
  readonly page: string;
  /** The step follows each command of the page that matches. One must. */
  readonly after: RegExp;
  /** Shell code, which must exit with 0. */
  readonly script: string;
};

const until = (condition: string): string => `until { ${condition}; } > /dev/null 2>&1; do sleep 0.1; done`;
const onBothSides = (command: string): string => `for url in $n1 $n3; do ${until(`kvctl -s $url ${command}`)}; done`;

export const hiddenSteps: readonly HiddenStep[] = [
  {
    page: 'docs/partition-testing.md',
    after: /^kvctl check/,
    script: until(String.raw`grep ' ok, \|kvctl:' check.log`),
  },
  { page: 'docs/partition-testing.md', after: /--detach$/, script: onBothSides('-b labels add probe x') },
  {
    page: 'docs/partition-testing.md',
    after: /fault heal$/,
    script: onBothSides('-b labels members post-1 -R 3 --strict'),
  },
  {
    page: 'docs/backup.md',
    after: /--key-file backup\.key$/,
    // A backup with missing files is listed as damaged, and a full one replaces it.
    script: `kvctl backup create nightly &&
      find "nightly/$(ls nightly | tail -1)" -type f ! -name '*.json' -delete &&
      kvctl backup ls nightly | grep damaged &&
      kvctl backup create nightly --full && kvctl backup verify nightly && kvctl backup prune nightly --daily 7`,
  },
  {
    page: 'docs/backup.md',
    after: /stop n2 --kill/,
    script: until("kvctl status 2>&1 | grep 'shards and the system shard have no majority'"),
  },
  { page: 'docs/backup.md', after: /--release-locks$/, script: `kvctl node ready --wait && ${until('kvctl status')}` },
];
