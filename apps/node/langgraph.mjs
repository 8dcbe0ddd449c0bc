// Concurrent LangGraph.js threads that stop for approval and resume from their checkpoints.
// packages: @langchain/langgraph@1.7.5 @langchain/langgraph-checkpoint-sqlite@1.0.4
// packages: @langchain/core@1.5.1 node@26.15.1

import { Annotation, Command, START, StateGraph, interrupt } from "@langchain/langgraph";
import { SqliteSaver } from "@langchain/langgraph-checkpoint-sqlite";
import { concurrently, result } from "./_support.mjs";

const checkpointer = SqliteSaver.fromConnString("app.db");
const steps = Annotation({ reducer: (all, more) => all.concat(more), default: () => [] });
const graph = new StateGraph(Annotation.Root({ steps }))
  .addNode("draft", () => ({ steps: ["drafted"] }))
  .addNode("review", () => ({ steps: [interrupt("approve?")] }))
  .addEdge(START, "draft")
  .addEdge("draft", "review")
  .compile({ checkpointer });

const histories = await concurrently(8, 200, async (i) => {
  const config = { configurable: { thread_id: `t${i}` } };
  await graph.invoke({ steps: [`request ${i}`] }, config);
  await graph.invoke(new Command({ resume: `approval ${i}` }), config);
  const history = await Array.fromAsync(
    graph.getStateHistory(config, { filter: { source: "loop" } }),
  );
  if (i % 5 === 0) await checkpointer.deleteThread(`t${i}`);
  return history.map(({ values }) => values.steps);
});
result(histories);
