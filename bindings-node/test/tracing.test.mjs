// The statement hook, with OpenTelemetry's SDK.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { SpanStatusCode } from "@opentelemetry/api";
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  SimpleSpanProcessor,
} from "@opentelemetry/sdk-trace-node";
import { drizzle } from "quorumlite/drizzle";
import { standalone } from "./support.mjs";

test("each statement becomes a span of the request that has run it", async (t) => {
  const exporter = new InMemorySpanExporter();
  const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
  provider.register();
  const tracer = provider.getTracer("test");
  const node = await standalone(t);
  node.onStatement(({ sql, durationMs, error }) => {
    const span = tracer.startSpan(sql, { startTime: performance.now() - durationMs });
    if (error) span.setStatus({ code: SpanStatusCode.ERROR });
    span.end();
  });

  const request = (work) =>
    tracer.startActiveSpan("request", async (span) => {
      await work().catch(() => {});
      return span.spanContext().spanId;
    });
  const [native, orm] = await Promise.all([
    request(() => node.execute("CREATE TABLE t(a)")),
    request(async () => drizzle(node).run("DELETE FROM missing")),
  ]);

  await provider.forceFlush();
  const spans = exporter.getFinishedSpans();
  assert.deepEqual(
    spans.map((span) => [span.name, span.parentSpanContext?.spanId, span.status.code]).sort(),
    [
      ["CREATE TABLE t(a)", native, SpanStatusCode.UNSET],
      ["DELETE FROM missing", orm, SpanStatusCode.ERROR],
    ],
  );
});

test("a failing hook does not fail the write", async (t) => {
  const node = await standalone(t);
  const fail = () => assert.fail("of the hook");
  for (const hook of [fail, async () => fail()]) {
    node.onStatement(hook);
    const warned = once(process, "warning");
    await node.execute("CREATE TABLE IF NOT EXISTS t(a)");
    assert.match((await warned)[0].message, /of the hook/);
  }
});
