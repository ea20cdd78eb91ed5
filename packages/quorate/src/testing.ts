export * from '@quorate/runtime/virtual';
