import '../remote-control.ts';
import '../../src/services/notification.ts';
