import '../remote-control.ts';
import '../../src/services/payment.ts';
