/** The core broke one of its promises. */
export class Violation extends Error {}
