import '../remote-control.ts';
import '../../src/services/order.ts';
