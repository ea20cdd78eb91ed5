/** The reasons for which a session ends, and the next one begins without an error. */

/** The tables were migrated, or somebody waits for their locks. The next session reads the catalog, and the log from the stored position. */
export class Interruption extends Error {}

/** The log does not continue the stored position. The next session reads all tables. */
export class LogLost extends Error {}
