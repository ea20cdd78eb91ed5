export * from '@quorate/nestjs';
