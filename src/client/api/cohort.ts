/**
 * Requests that were sent at about the same time, and which of them nodes say that they have. Nobody joins later, so the two numbers
 * only fall: once fewer are accounted for than wait, a request is lost for certain, however many others come and go beside it.
 *
 * Time is counted in looks. Whoever was held up itself does not take that for silence: between two looks it hears what has come.
 */

/** With a look every 200 ms this is twice and a half as long as a node is silent. */
const maxSilentLooks = 6;
const joiningLooks = 1;

type Report = { readonly waiting: number; looks: number };

export class Cohort<Member> {
  readonly members = new Set<Member>();
  private readonly reports = new Map<string, Report>();
  private looks = 0;

  /** `subject`: where nodes speak of it. */
  constructor(readonly subject: string) {}

  get isOpen(): boolean {
    return this.looks < joiningLooks;
  }

  /** A node says how many of them it has. */
  hear(node: string, waiting: number): void {
    this.reports.set(node, { waiting, looks: 0 });
  }

  /** True: one of them is with no node any more. */
  look(): boolean {
    this.looks++;
    let accounted = 0;
    for (const [node, report] of this.reports) {
      if (++report.looks > maxSilentLooks) this.reports.delete(node);
      else accounted += report.waiting;
    }
    return this.looks > joiningLooks + maxSilentLooks && accounted < this.members.size;
  }
}
