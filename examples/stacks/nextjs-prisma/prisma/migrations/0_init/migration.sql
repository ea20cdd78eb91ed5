CREATE TABLE "Order" (
    "id" SERIAL NOT NULL,
    "item" TEXT NOT NULL,
    "status" TEXT NOT NULL DEFAULT 'placed',
    CONSTRAINT "Order_pkey" PRIMARY KEY ("id")
);

CREATE TABLE "Mail" (
    "orderId" INTEGER NOT NULL,
    "text" TEXT NOT NULL,
    CONSTRAINT "Mail_pkey" PRIMARY KEY ("orderId")
);
