import assert from "node:assert/strict";
import { test } from "node:test";
import { aggregate, putRecords } from "./clients.mjs";
import { screenshot, slow, startDev } from "./harness.mjs";

const markup = "<img src=x onerror=alert(1)>";
const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const column = (page, n) => page.locator(`tbody td:nth-child(${n})`).allTextContents();
const found = (page, count) => page.getByText(new RegExp(`Found ${count} (records?\\.|among)`)).waitFor();
const openRecord = (page, n = 0) => page.locator(".record-data").nth(n).click();

/** Opens a tab with a query, and waits until the previous view is gone. */
async function visit(page, tab, query) {
  await page.evaluate(() => location.assign("#/none"));
  await page.getByText("This page does not exist").waitFor();
  await page.evaluate(
    (hash) => location.assign(hash),
    `#/streams/orders/${tab}?${new URLSearchParams(query)}`,
  );
}

/** Returns each record's first mark, or "hidden" if its cell cuts the mark off. */
const visibleMarks = (page) =>
  page.locator(".record-data code").evaluateAll((cells) =>
    cells.map((cell) => {
      const mark = cell.querySelector("mark");
      const [inner, outer] = [mark, cell].map((element) => element?.getBoundingClientRect());
      return inner?.bottom <= outer.bottom + 1 && inner.right <= outer.right + 1
        ? mark.textContent
        : "hidden";
    }),
  );

const order = (n) =>
  JSON.stringify({
    id: 0,
    customer: { name: ["Müller GmbH", "Acme"][n % 2], address: { city: "Berlin", zip: "01234" } },
    items: [
      { sku: `A-${n}`, price: 5.5 },
      { sku: "B-7", price: 100 + n },
    ],
    coupon: null,
    tags: [],
    status: n % 3 ? "paid" : "failed",
  })
    .replace("0", 9007199254740992n + BigInt(n))
    .replace("ü", "\\u00fc");

test("the record view", async (t) => {
  const server = await startDev(t, "--stream", "orders:1");
  const put = (records) => putRecords(server, "orders", records);
  await put([
    ...Array.from({ length: 6 }, (_, n) => [`user-${n % 2}`, order(n)]),
    [
      "log",
      `2026-01-31T14:30:00Z WARN ${"upstream=billing retry=1 ".repeat(20)}charge FAILED: ${markup}\n  at pay.js:7`,
    ],
    ["log", "2026-01-31T14:30:01Z INFO GET /orders/47 200 12ms"],
    ["sensor", Buffer.from(Array.from({ length: 200 }, (_, i) => (i * 37) % 256))],
  ]);
  const page = await server.open();
  const dialog = page.getByRole("dialog");

  await t.test("each row shows its match, also in a narrow window", async () => {
    for (const [tab, query, marks] of [
      ["search", { text: "MÜLLER" }, Array(3).fill("M\\u00fcller")],
      ["search", { regexp: "(?P<n>[[:upper:]]{6}):" }, ["FAILED:"]],
      ["search", { json: "items[*].price > 104 or id > 0 and status = new" }, ["105"]],
      ["search", { json: '{"status":["failed"]}' }, ["failed", "failed"]],
      ["tail", { text: "failed" }, ["FAILED", "failed", "failed"]],
      ["search", { text: "failed", column: "status" }, ["failed", "failed", "FAILED"]],
    ]) {
      await visit(page, tab, query);
      await found(page, marks.length);
      for (const width of [390, 1440]) {
        await page.setViewportSize({ width, height: 900 });
        assert.deepEqual(await visibleMarks(page), marks);
      }
    }
    await button(page, "customer.name").click();
    await screenshot(page, "records-marks");
    await openRecord(page, 2);
    await dialog.getByText(markup).waitFor();
    await screenshot(page, "records-log");
  });

  for (const tab of ["search", "tail"]) {
    await t.test(
      `${tab}: the address keeps columns, conditions and the open record`,
      tab === "tail" ? slow : {},
      async () => {
        await visit(page, tab, { text: "" });
        for (const path of ["id", "status", "customer.name"]) await button(page, path).click();
        await button(page, "More…").click();
        await page.getByLabel("Find or type a field").fill("items[1].price");
        await button(page, "items[1].price").click();
        await button(page, "Fewer").click();
        assert.match(await button(page, "101").getAttribute("title"), /items\[1\].price = 101$/);
        await screenshot(page, `records-${tab}`);
        await button(page, "user-1").first().click();
        await found(page, 3);
        await button(page, "paid").first().click();
        await found(page, 2);
        await button(page, "9007199254740993").click();
        await found(page, 1);
        await openRecord(page);
        await page.reload();
        await button(dialog, '"01234"').waitFor();
        assert.equal(
          await page.getByLabel(/^JSON/).inputValue(),
          'status = "paid" and id = 9007199254740993',
        );
        assert.deepEqual(await column(page, 7), ["101"]);
        if (tab === "tail") await screenshot(page, "records-tree");
      },
    );
  }

  await t.test("the keyboard moves in the list and in the tree", slow, async () => {
    const press = async (...keys) => {
      for (const key of keys) await page.keyboard.press(key);
    };
    await visit(page, "search", { json: "status = failed or $.coupon" });
    await button(page, "user-0").first().focus();
    await press("ArrowDown", "ArrowRight", "Enter");
    await dialog.waitFor();
    await press("Escape");
    await dialog.waitFor({ state: "detached" });
    await press("Enter");
    await button(dialog, "9007199254740993").focus();
    await press("ArrowDown", "ArrowLeft");
    await button(dialog, '"Acme"').waitFor({ state: "detached" });
    await press("ArrowRight", "ArrowDown", "ArrowRight", "Enter", "ArrowLeft", "Enter");
    await found(page, 3);
    assert.deepEqual(await column(page, 4), ["Acme", "Acme", "Acme"]);
    await page.goBack();
    await found(page, 6);
  });

  await t.test("a condition joins a pattern and a lone path", slow, async () => {
    for (const [json, count] of [
      ['{"status":["paid"]}', 2],
      ["coupon", 3],
    ]) {
      await visit(page, "search", { json, column: "customer.name" });
      await button(page, "Müller GmbH").first().click();
      await found(page, count);
    }
  });

  await t.test("a search without a match gives the reason", async () => {
    await visit(page, "search", { json: "staus = paid" });
    await page.getByText(/No record has the field staus.* status/).waitFor();
    await screenshot(page, "records-none");
    await put([
      ["csv", '{"total":"250.00"}'],
      ["csv", '{"total":"1,250.50"}'],
    ]);
    await visit(page, "search", { json: "total = 250" });
    await page.locator(".notice").getByText("1,250.50").waitFor();
    assert.deepEqual(await visibleMarks(page), ["250.00"]);
  });

  await t.test("binary data opens as hex, and a link opens a part that the list lacks", slow, async () => {
    await visit(page, "search", { key: "sensor" });
    await page.getByRole("button", { name: /^00 25 4a .* Binary$/ }).click();
    await dialog.getByText("0000 00 25 4a").first().waitFor();
    await screenshot(page, "records-binary");
    const { Records } = await put([["outer", aggregate("inner", "first part", "second part")]]);
    await visit(page, "search", { key: "sensor", record: `${Records[0].SequenceNumber}.1` });
    await dialog.getByText("second part").waitFor();
  });

  await t.test("each condition for odd names and values finds only its record", async () => {
    const names = [
      "a.b",
      "first name",
      "or",
      "$",
      "",
      "0",
      '5" or more',
      "it's",
      "a]=[",
      "\\",
      "größe",
      "__proto__",
      markup,
    ];
    const values = ["007", "", " x ", 'say "a" and b', "it's || 1 > 2", "C:\\", markup];
    const pairs = [...names.map((name) => [name, 1]), ...values.map((value, i) => [`v${i}`, value])];
    const unnamed = [
      ["*", 1],
      ["'\"", 1],
      ["lines", "a\nb"],
    ];
    const record = (pairs) => ["odd", JSON.stringify(Object.fromEntries(pairs))];
    await put([record([...pairs, ...unnamed]), record(pairs.map(([name]) => [name, "7"]))]);
    await visit(page, "search", { key: "odd" });
    await openRecord(page);
    await dialog.getByText("lines").waitFor();
    assert.equal(await page.locator("main img").count(), 0);
    const conditions = await dialog
      .getByTitle("Add the condition")
      .evaluateAll((all) => all.map(({ title }) => title.replace("Add the condition ", "")));
    assert.equal(conditions.length, pairs.length);
    const json = conditions.join(" and ");
    for (const where of [...conditions, json]) {
      const { records } = await server.api("streams/orders/search", { where });
      assert.deepEqual(
        records.map(({ data }) => atob(data).includes("lines")),
        [true],
        where,
      );
    }
    await visit(page, "tail", { json });
    await found(page, 1);
  });

  await t.test("a record of 1 MiB shows a match at its end, and opens whole", slow, async () => {
    const rows = Array.from({ length: 40_000 }, (_, n) => ({ n, s: n === 39_990 ? "needle" : "ok" }));
    const data = (pad) => JSON.stringify({ batch: 47, pad, rows });
    await put([["k", data("x".repeat((1 << 20) - 1 - data("").length))]]);
    await visit(page, "search", [
      ["text", "NEEDLE"],
      ["column", "batch"],
      ["column", "rows"],
    ]);
    await found(page, 1);
    assert.deepEqual(await visibleMarks(page), ["needle"]);
    assert.deepEqual([await column(page, 4), await column(page, 5)], [["47"], ["not loaded"]]);
    await openRecord(page);
    await button(dialog, '"needle"').waitFor();
    await screenshot(page, "records-large");
    for (const format of ["Text", "JSON", "Hex", "Tree"]) {
      await button(dialog, format).click();
      await (format === "Hex" ? dialog.getByText("of 1,048,575") : dialog.locator("mark")).waitFor();
      assert.ok((await dialog.innerText()).length < 100_000, format);
    }
  });

  await t.test("10,000 results have pages, and a change of the view repeats no search", slow, async () => {
    for (let n = 0; n < 10_000; n += 500)
      await put(Array.from({ length: 500 }, (_, i) => ["many", `{"n":${n + i}}`]));
    await visit(page, "search", { key: "many" });
    await button(page, "Continue").click();
    await found(page, "10,000");
    let searches = 0;
    page.on("request", (request) => (searches += request.url().endsWith("/search")));
    await button(page, "Last").click();
    await button(page, "n").click();
    await button(page, "9999").waitFor();
    assert.deepEqual(
      await column(page, 4),
      Array.from({ length: 50 }, (_, i) => String(9950 + i)),
    );
    assert.equal(searches, 0);
    await page.reload();
    await button(page, "9999").waitFor();
  });
});
