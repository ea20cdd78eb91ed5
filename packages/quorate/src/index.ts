export { saga } from '@quorate/tcc-saga';
