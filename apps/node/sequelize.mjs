// A shop. Sequelize opens a connection for each transaction, so they wait for each other in one thread.
// packages: sequelize@6.37.8 sqlite3@6.0.1 node@26.15.1

import assert from "node:assert/strict";
import { DataTypes, Sequelize, UniqueConstraintError } from "sequelize";
import { concurrently, range, result } from "./_support.mjs";

const sequelize = new Sequelize({
  dialect: "sqlite",
  storage: "app.db",
  logging: false,
  transactionType: "IMMEDIATE",
});
await sequelize.query("PRAGMA journal_mode = WAL");
const Product = sequelize.define("product", {
  name: { type: DataTypes.STRING, unique: true },
  sold: { type: DataTypes.INTEGER, defaultValue: 0 },
  image: DataTypes.BLOB,
});
const Order = sequelize.define(
  "order",
  { number: DataTypes.INTEGER, details: DataTypes.JSON, due: DataTypes.DATE },
  { paranoid: true },
);
Product.hasMany(Order, { onDelete: "CASCADE" });
await sequelize.sync();
await Product.bulkCreate(range(5).map((i) => ({ name: `p${i}`, image: Buffer.of(i) })));
await sequelize
  .getQueryInterface()
  .changeColumn("products", "sold", { type: DataTypes.BIGINT, allowNull: false, defaultValue: 0 });
await assert.rejects(Product.create({ name: "p0" }), UniqueConstraintError);

// With more tasks, the waiting connections of sqlite3 would occupy all four of libuv's threads.
await concurrently(3, 600, async (i) => {
  const placed = sequelize.transaction(async (transaction) => {
    const product = await Product.findByPk(1 + (i % 5), { transaction });
    await product.update({ sold: product.sold + 1 }, { transaction });
    const fields = { number: i, details: { gift: i % 2 }, due: new Date(i * 86_400_000) };
    const order = await product.createOrder(fields, { transaction });
    if (i % 7 === 0) throw new Error("declined");
    return order;
  });
  if (i % 7 === 0) return assert.rejects(placed, /declined/);
  const order = await (await placed).reload();
  if (i % 4 === 0) await order.destroy();
});

await Product.destroy({ where: { name: "p4" } });
result({
  gifts: await Order.count({ where: { "details.gift": 1 }, paranoid: false }),
  products: await Product.findAll({
    attributes: ["name", "sold", "image"],
    include: { model: Order, attributes: ["number", "details", "due"] },
    order: ["name", [Order, "number"]],
  }),
});
await sequelize.close();
