// Loaded when a panel first finds a queue or a configuration in the database. An `import()` of the packages themselves would load
// their ESM builds from CommonJS too, which Jest refuses.
export { storedReleases } from '@quorate/config-and-naming';
export { postgresBackend } from '@quorate/config-and-naming/postgres';
export { postgresBroker } from '@quorate/brokers/postgres';
