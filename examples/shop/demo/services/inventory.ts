import '../remote-control.ts';
import '../../src/services/inventory.ts';
