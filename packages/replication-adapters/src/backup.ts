/**
 * Backups of a node's store or replicated log, full and incremental.
 *
 * @packageDocumentation
 */
export { backup, type BackupOptions, type BackupPoint, listBackups, pruneBackups } from './backup/backup.js';
export type { NodeData } from './backup/consensus.js';
export { restore, type RestoreOptions, type VerifiedBackup, verifyBackup } from './backup/restore.js';
export { BackupError, type BackupErrorCode } from './backup/series.js';
export { type BackupStorage, folderStorage } from './backup/storage.js';
