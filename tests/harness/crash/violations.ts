/** The violations of a run. All are counted, and the first ones are printed. */
const maxKeptViolations = 40;

export class ViolationLog {
  readonly kept: string[] = [];
  count = 0;

  constructor(private readonly log: (text: string) => void) {}

  add(description: string): void {
    this.count++;
    if (this.kept.length >= maxKeptViolations) return;
    this.kept.push(description);
    this.log(`VIOLATION ${description}`);
  }
}
