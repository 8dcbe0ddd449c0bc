export async function register() {
  if (process.env.NEXT_RUNTIME === "nodejs") {
    const { startNode } = await import("./app/database.js");
    await startNode().catch(console.error);
  }
}
