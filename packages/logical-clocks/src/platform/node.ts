export { fileBoundStore } from '@quorate/logical-clocks/file';
