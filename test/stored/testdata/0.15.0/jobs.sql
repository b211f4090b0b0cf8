CREATE TABLE public.berth_state (
    identity text NOT NULL COLLATE pg_catalog."C",
    epoch bigint NOT NULL,
    version bigint NOT NULL,
    value text
);
INSERT INTO public.berth_state VALUES ('berth-table-id', 0, 5002459958386404, '{}');
INSERT INTO public.berth_state VALUES ('berth-sweep-go', 0, 4, '{"cluster":"fobi7gcj2iy5f4csjh3e","sweeper":"210951944097705984"}');
INSERT INTO public.berth_state VALUES ('go/crashed-twice', 210951944097845248, 6, 'j{"jobs":[{"t":"110592-PIHV2KYG3KM4MLXK","name":"order","id":"hard, endless job","at":1799560144445,"args":{"line":"hard, endless job","to":"","at":1799560102156},"tries":1,"error":"the line is too hard","failedAt":1799560102163,"suspects":1}],"receipts":[],"floor":0}
');
INSERT INTO public.berth_state VALUES ('threads/crashed-twice', 210951944097853440, 5, 'j{"jobs":[{"t":"135169-db05aaf6c759b2465a2b","name":"order","id":"hard, endless job","at":1799560144434,"tries":1,"error":"its process has crashed during this job, or has lost the key","failedAt":1799560102190,"suspects":1,"args":{"line":"hard, endless job","to":"","at":1799560102179}}],"receipts":[],"floor":0}
v1:{"lines":[],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/crashed-twice', 210951944097861632, 6, 'j{"jobs":[{"t":"147457-140790fd2ae1d70aa935","name":"order","id":"hard, endless job","at":1799560144408,"tries":1,"error":"its process has crashed during this job, or has lost the key","failedAt":1799560102202,"suspects":1,"args":{"line":"hard, endless job","to":"","at":1799560102188}}],"receipts":[],"floor":0}
v1:{"lines":[],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/crashed-twice', 210951944097861633, 6, 'j{"jobs":[{"t":"122881-b5ec9d1976da0e8a821b","name":"order","id":"hard, endless job","at":1799560144550,"tries":1,"error":"its process has crashed during this job, or has lost the key","failedAt":1799560102182,"suspects":1,"args":{"line":"hard, endless job","to":"","at":1799560102163}}],"receipts":[],"floor":0}
v1:{"lines":[],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('berth-sweep-asyncio', 0, 3, '{"cluster":"fobi7gcj2iy5f4csjh3e"}');
INSERT INTO public.berth_state VALUES ('berth-sweep-node', 0, 3, '{"cluster":"fobi7gcj2iy5f4csjh3e"}');
INSERT INTO public.berth_state VALUES ('go/acknowledged', 210951944097968130, 45, 'j{"jobs":[{"t":"210951944097968130-BGMVXD2B7CGSWJHG","name":"append","at":1799560148233,"error":"write go/acknowledged-inbox: nothing was written: pq: new row for relation \"berth_state\" violates check constraint \"interrupt\" (23514)","failedAt":1799560148235,"to":"go/acknowledged-inbox","stamp":1799560144213,"sent":true}],"receipts":[],"floor":0}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/acknowledged-inbox', 210951944097980417, 30, 'j{"jobs":[],"receipts":["210951944097968130-BGMVXD2B7CGSWJHG"],"floor":0}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/settled-inbox', 210951944097988609, 46, 'j{"jobs":[],"receipts":[],"floor":1799560144231}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/pending-inbox', 210951944097955841, 0, NULL);
INSERT INTO public.berth_state VALUES ('berth-sweep-threads', 0, 4, '{"cluster":"fobi7gcj2iy5f4csjh3e","sweeper":"210951944097746944"}');
INSERT INTO public.berth_state VALUES ('node/pending', 210951944097988610, 5, 'j{"jobs":[{"t":"210951944097988610-33ad203559dcadbd885d","name":"append","at":1799560150678,"to":"node/pending-inbox","stamp":1799560144255,"tries":3,"error":"Error: the line is too hard\n    at checkLine (file:///tmp/TestFreeze3035783507/006/ledger.js:29:50)\n    at Object.append (file:///tmp/TestFreeze3035783507/006/ledger.js:48:7)\n    at file:///tmp/TestFr","failedAt":1799560144283,"args":"hard message"},{"t":"210951944097988610-8e6275a5c879d10be84f","name":"append","at":1799560150678,"to":"node/pending-inbox","stamp":1799560144276,"args":"next message"}],"receipts":[],"floor":0}
v1:{"lines":["hard message","next message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/crashed-once', 210951944097902593, 3, 'j{"jobs":[{"t":"210951944097902593-634c9ce9d64ec85159bd","name":"order","id":"hard, endless job","at":1799560143923,"tries":1,"error":"RuntimeError: the line is too hard","failedAt":1799560143085,"suspects":1000000,"args":{"line":"hard, endless job","to":"","at":1799560143043}}],"receipts":[],"floor":0}
v1:{"lines":[],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/crashed-once', 210951944097894401, 3, 'j{"jobs":[{"t":"210951944097894401-dbde64f0efe1819efab3","name":"order","id":"hard, endless job","at":1799560143946,"tries":1,"error":"Error: the line is too hard\n    at checkLine (file:///tmp/TestFreeze3035783507/006/ledger.js:29:50)\n    at Object.order (file:///tmp/TestFreeze3035783507/006/ledger.js:39:7)\n    at #callHandler (file:","failedAt":1799560143060,"suspects":1000000,"args":{"line":"hard, endless job","to":"","at":1799560143020}}],"receipts":[],"floor":0}
v1:{"lines":[],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/crashed-once', 210951944097886208, 10, 'j{"jobs":[{"t":"210951944097886208-3DORMIOJAD5JKKDY","name":"order","id":"hard, endless job","at":1799560144024,"args":{"line":"hard, endless job","to":"","at":1799560142974},"tries":1,"error":"the line is too hard","failedAt":1799560143021,"suspects":1000000}],"receipts":[],"floor":0}
');
INSERT INTO public.berth_state VALUES ('asyncio/crashed-once', 210951944097910785, 3, 'j{"jobs":[{"t":"210951944097910785-c905049184366f4fbd2b","name":"order","id":"hard, endless job","at":1799560144051,"tries":1,"error":"RuntimeError: the line is too hard","failedAt":1799560143149,"suspects":1000000,"args":{"line":"hard, endless job","to":"","at":1799560143085}}],"receipts":[],"floor":0}
v1:{"lines":[],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/pending', 210951944097947649, 42, 'j{"jobs":[{"t":"210951944097947649-GO22OPNUO5RH75PZ","name":"append","at":1799560150899,"args":"hard message","tries":3,"error":"the line is too hard","failedAt":1799560144200,"to":"go/pending-inbox","stamp":1799560144165},{"t":"210951944097947649-HFRWSIFQAV6LJJSE","name":"append","at":1799560150899,"args":"next message","to":"go/pending-inbox","stamp":1799560144176}],"receipts":[],"floor":0}
v1:{"lines":["hard message","next message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/unacknowledged', 210951944097955842, 22, 'j{"jobs":[{"t":"210951944097955842-IH6U7I6BGXNF5IJI","name":"append","at":1799560144199,"args":"message","to":"go/unacknowledged-inbox","stamp":1799560144199}],"receipts":[],"floor":0}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/unacknowledged-inbox', 210951944097968129, 25, 'j{"jobs":[],"receipts":["210951944097955842-IH6U7I6BGXNF5IJI"],"floor":0}
v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/pending-inbox', 210951944098000897, 0, NULL);
INSERT INTO public.berth_state VALUES ('go/settled', 210951944097980418, 47, 'v1:{"lines":["message"],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/unacknowledged', 210951944098004993, 1, 'j{"jobs":[{"t":"210951944098004993-20a2fc3e10dbcb1f78bf","name":"append","at":1799560144291,"to":"node/unacknowledged-inbox","stamp":1799560144291,"args":"message"}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/unacknowledged-inbox', 210951944098013186, 1, 'j{"jobs":[],"receipts":["210951944098004993-20a2fc3e10dbcb1f78bf"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/acknowledged-inbox', 210951944098025474, 1, 'j{"jobs":[],"receipts":["210951944098013185-bafa842a4cc557f15d5a"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/jobs', 210951944098045953, 9, 'j{"jobs":[{"t":"210951944098045953-3c3307c55a25ee20b2f7","name":"order","id":"hard job","at":1799560150210,"tries":3,"error":"RuntimeError: the line is too hard","failedAt":1799560144449,"args":{"line":"hard job","to":"","at":1799560095032}},{"t":"210951944098045953-52a2ce2f09c3789ba499","name":"order","id":"distant job","at":4102444800000,"args":{"line":"distant job","to":"","at":4102444800000}},{"t":"210951944098045953-808022c6003ef2d611e1","name":"order","id":"waiting job","at":1799560208975,"args":{"line":"waiting job","to":"jobs-inbox","at":1799560208975}}],"receipts":[],"floor":0}
v1:{"lines":["thé🍵"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/acknowledged-inbox', 210951944098082817, 1, 'j{"jobs":[],"receipts":["210951944098074626-a21a9f7484eac7673061"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/pending', 210951944098054145, 5, 'j{"jobs":[{"t":"210951944098054145-f985294e015ff8dbe808","name":"append","at":1799560151079,"to":"threads/pending-inbox","stamp":1799560144460,"tries":3,"error":"RuntimeError: the line is too hard","failedAt":1799560144488,"args":"hard message"},{"t":"210951944098054145-a42d44b30815bf3392c5","name":"append","at":1799560151079,"to":"threads/pending-inbox","stamp":1799560144474,"args":"next message"}],"receipts":[],"floor":0}
v1:{"lines":["hard message","next message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/acknowledged', 210951944098013185, 3, 'j{"jobs":[{"t":"210951944098013185-bafa842a4cc557f15d5a","name":"append","at":1799560148396,"to":"node/acknowledged-inbox","stamp":1799560144309,"sent":true,"error":"StateError: the database has failed to write: new row for relation \"berth_state\" violates check constraint \"interrupt\"","failedAt":1799560148403}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/settled-inbox', 210951944098033666, 2, 'j{"jobs":[],"receipts":[],"floor":1799560144353}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/pending-inbox', 210951944098062337, 0, NULL);
INSERT INTO public.berth_state VALUES ('node/settled', 210951944098025473, 3, 'v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/unacknowledged', 210951944098066433, 1, 'j{"jobs":[{"t":"210951944098066433-28a08a1870944f35ff58","name":"append","at":1799560144500,"to":"threads/unacknowledged-inbox","stamp":1799560144500,"args":"message"}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/unacknowledged-inbox', 210951944098074625, 1, 'j{"jobs":[],"receipts":["210951944098066433-28a08a1870944f35ff58"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/acknowledged', 210951944098074626, 3, 'j{"jobs":[{"t":"210951944098074626-a21a9f7484eac7673061","name":"append","at":1799560148581,"to":"threads/acknowledged-inbox","stamp":1799560144525,"sent":true,"error":"StateError: the database has failed to write: new row for relation \"berth_state\" violates check constraint \"interrupt\"\nDETAIL:  Failing row contains (threads/acknowledged-inbox, 210951944098082817, 2,","failedAt":1799560148590}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/settled-inbox', 210951944098095105, 2, 'j{"jobs":[],"receipts":[],"floor":1799560144563}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('threads/settled', 210951944098082818, 3, 'v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('node/jobs', 210951944098033665, 9, 'j{"jobs":[{"t":"210951944098033665-ca4e28816fe3b46e8b06","name":"order","id":"hard job","at":1799560150631,"tries":3,"error":"Error: the line is too hard\n    at checkLine (file:///tmp/TestFreeze3035783507/006/ledger.js:29:50)\n    at Object.order (file:///tmp/TestFreeze3035783507/006/ledger.js:39:7)\n    at #callHandler (file:","failedAt":1799560144431,"args":{"line":"hard job","to":"","at":1799560095032}},{"t":"210951944098033665-f19f9bd692e4b9d69017","name":"order","id":"distant job","at":4102444800000,"args":{"line":"distant job","to":"","at":4102444800000}},{"t":"210951944098033665-aa76db0239080a164aed","name":"order","id":"waiting job","at":1799560208975,"args":{"line":"waiting job","to":"jobs-inbox","at":1799560208975}}],"receipts":[],"floor":0}
v1:{"lines":["thé🍵"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/acknowledged', 210951944098131969, 3, 'j{"jobs":[{"t":"210951944098131969-dd56c085cce7aec6b72c","name":"append","at":1799560148843,"to":"asyncio/acknowledged-inbox","stamp":1799560144828,"sent":true,"error":"StateError: the database has failed to write: new row for relation \"berth_state\" violates check constraint \"interrupt\"\nDETAIL:  Failing row contains (asyncio/acknowledged-inbox, 210951944098140161, 2,","failedAt":1799560148847}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/settled-inbox', 210951944098152449, 2, 'j{"jobs":[],"receipts":[],"floor":1799560144846}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/pending-inbox', 210951944098115585, 0, NULL);
INSERT INTO public.berth_state VALUES ('asyncio/settled', 210951944098140162, 3, 'v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/unacknowledged', 210951944098119681, 1, 'j{"jobs":[{"t":"210951944098119681-7b9b85a649b463b82933","name":"append","at":1799560144769,"to":"asyncio/unacknowledged-inbox","stamp":1799560144769,"args":"message"}],"receipts":[],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/unacknowledged-inbox', 210951944098127873, 1, 'j{"jobs":[],"receipts":["210951944098119681-7b9b85a649b463b82933"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/jobs', 210951944098095106, 8, 'j{"jobs":[{"t":"210951944098095106-e40822d4fd5e98461957","name":"order","id":"hard job","at":1799560150728,"tries":3,"error":"RuntimeError: the line is too hard","failedAt":1799560144648,"args":{"line":"hard job","to":"","at":1799560095032}},{"t":"210951944098095106-d42ef4e067a060c61bfb","name":"order","id":"distant job","at":4102444800000,"args":{"line":"distant job","to":"","at":4102444800000}},{"t":"210951944098095106-b30082a0e31291379bd8","name":"order","id":"waiting job","at":1799560208975,"args":{"line":"waiting job","to":"jobs-inbox","at":1799560208975}}],"receipts":[],"floor":0}
v1:{"lines":["thé🍵"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/acknowledged-inbox', 210951944098140161, 1, 'j{"jobs":[],"receipts":["210951944098131969-dd56c085cce7aec6b72c"],"floor":0}
v1:{"lines":["message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('asyncio/pending', 210951944098107393, 5, 'j{"jobs":[{"t":"210951944098107393-090db2ebbf5774729277","name":"append","at":1799560150559,"to":"asyncio/pending-inbox","stamp":1799560144679,"tries":3,"error":"RuntimeError: the line is too hard","failedAt":1799560144734,"args":"hard message"},{"t":"210951944098107393-2ade384c717db9ddedf6","name":"append","at":1799560150559,"to":"asyncio/pending-inbox","stamp":1799560144691,"args":"next message"}],"receipts":[],"floor":0}
v1:{"lines":["hard message","next message"],"steps":[],"attempt":0}');
INSERT INTO public.berth_state VALUES ('go/jobs', 210951944097939456, 48, 'j{"jobs":[{"t":"210951944097939456-OLXUVGCUFYQ2YDX7","name":"order","id":"hard job","at":1799560150386,"args":{"line":"hard job","to":"","at":1799560095032},"tries":3,"error":"the line is too hard","failedAt":1799560144155},{"t":"210951944097939456-FIKR7ONZBDKS3CAJ","name":"order","id":"distant job","at":4102444800000,"args":{"line":"distant job","to":"","at":4102444800000}},{"t":"210951944097939456-ACD3KQZKF6BR4QFX","name":"order","id":"waiting job","at":1799560208975,"args":{"line":"waiting job","to":"jobs-inbox","at":1799560208975}}],"receipts":[],"floor":0}
v1:{"lines":["thé🍵"],"attempt":0}');
ALTER TABLE ONLY public.berth_state
    ADD CONSTRAINT berth_state_pkey PRIMARY KEY (identity);
