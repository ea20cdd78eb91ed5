// Loaded when the panel of transactions is first read. An `import()` of the package itself would load its ESM build from
// CommonJS too, which Jest refuses.
export { finishAsDecided, listInDoubt } from '@quorate/atomic-commit/in-doubt';
